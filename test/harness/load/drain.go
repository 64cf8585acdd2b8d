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
	minCount, lastProgress := 0, time.Now()
	for first := true; ; first = false {
		count, description := w.countRemaining(status)
		if count == 0 {
			return
		}
		if first || count < minCount {
			minCount, lastProgress = count, time.Now()
		}
		if time.Since(lastProgress) > drainStallTimeout {
			w.AddViolation("confirmed messages are delivered", "no progress for %v after publishing stopped: %s", drainStallTimeout, description)
			return
		}
		Pause(w.t.Context(), drainPollInterval)
	}
}

// countRemaining counts and describes the messages that are undelivered or unsettled.
func (w *Workload) countRemaining(status func() (api.Status, error)) (count int, description string) {
	var parts []string
	if missing, oldest := w.Outstanding(); missing > 0 {
		count = missing
		parts = append(parts, fmt.Sprintf("%d messages were confirmed and not delivered, such as %s", missing, oldest))
	}
	st, err := status()
	if err != nil {
		return count + 1, err.Error()
	}
	for _, q := range st.Queues {
		if strings.HasPrefix(q.Name, w.Prefix) && (q.Ready != 0 || q.Unacked != 0) {
			count += int(q.Ready + q.Unacked)
			parts = append(parts, fmt.Sprintf("%s has %d messages ready and %d unacked", q.Name, q.Ready, q.Unacked))
		}
	}
	return count, strings.Join(parts, ", ")
}
