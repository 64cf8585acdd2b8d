package load

import (
	"fmt"
	"strings"
	"time"

	"warren/management/api"
)

const (
	// drainStallTimeout is how long consumers may make no progress after publishing has stopped.
	drainStallTimeout = 30 * time.Second
	drainPollInterval = 100 * time.Millisecond
)

// Drain waits until consumers have received and settled every confirmed message. status returns the cluster
// status of any node.
func (w *Workload) Drain(status func() (api.Status, error)) {
	least, since := 0, time.Now()
	for first := true; ; first = false {
		count, left := w.remaining(status)
		if count == 0 {
			return
		}
		if first || count < least {
			least, since = count, time.Now()
		}
		if time.Since(since) > drainStallTimeout {
			w.AddViolation("confirmed is kept", "no progress for %v after publishing stopped: %s", drainStallTimeout, left)
			return
		}
		Pause(w.t.Context(), drainPollInterval)
	}
}

// remaining counts and describes the messages that are undelivered or unsettled.
func (w *Workload) remaining(status func() (api.Status, error)) (count int, what string) {
	var all []string
	if missing, oldest := w.Outstanding(); missing > 0 {
		count = missing
		all = append(all, fmt.Sprintf("%d messages were confirmed and not delivered, such as %s", missing, oldest))
	}
	st, err := status()
	if err != nil {
		return count + 1, err.Error()
	}
	for _, q := range st.Queues {
		if strings.HasPrefix(q.Name, w.Prefix) && (q.Ready != 0 || q.Unacked != 0) {
			count += int(q.Ready + q.Unacked)
			all = append(all, fmt.Sprintf("%s has %d messages ready and %d unacked", q.Name, q.Ready, q.Unacked))
		}
	}
	return count, strings.Join(all, ", ")
}
