package groups

import "time"

// The delay before a failed transfer is repeated doubles between these limits. Each attempt pauses the group's clients.
const transferDelayMin, transferDelayMax = 10 * time.Second, 10 * time.Minute

// transfer identifies the transfer of a group's leadership to a node.
type transfer struct {
	group uint64
	to    string
}

// transferBackoff has the transfers that are not known to have succeeded. Raft's result does not tell: it reports
// success once the leader has stepped down, even if the same node is then elected again.
type transferBackoff map[transfer]transferAttempt

type transferAttempt struct {
	at    time.Time
	delay time.Duration // until the next attempt
}

func (b transferBackoff) isDue(t transfer, now time.Time) bool { return now.Sub(b[t].at) >= b[t].delay }

// recordAttempt returns the delay until the transfer may be repeated.
func (b transferBackoff) recordAttempt(t transfer, now time.Time) time.Duration {
	delay := min(max(2*b[t].delay, transferDelayMin), transferDelayMax)
	b[t] = transferAttempt{now, delay}
	return delay
}

// recordLeader records that t.to leads t.group.
func (b transferBackoff) recordLeader(t transfer) { delete(b, t) }
