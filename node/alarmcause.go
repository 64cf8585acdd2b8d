package node

import (
	"time"

	"warren/management/diagnosis"
)

// alarmCauseTimeout is how long the monitor of the alarms waits for the sizes of the queues. It must go on even if a
// replica is stuck.
const alarmCauseTimeout = 500 * time.Millisecond

// describeAlarmCause names this node's largest queues and vhosts, or returns "". The text covers all vhosts, so it is
// only for the log and for administrators.
func (n *Node) describeAlarmCause() string {
	described := make(chan string, 1)
	go func() { described <- diagnosis.DescribeLargest(n.reporter.OwnSpace(nil)) }()

	select {
	case text := <-described:
		return text
	case <-time.After(alarmCauseTimeout):
		return ""
	}
}
