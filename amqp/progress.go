package amqp

import (
	"math"
	"slices"
	"strconv"
	"strings"

	"warren/mq"
)

// progressKey is the routing key with which a worker tells the default exchange that a job is still running. The body
// is the job's delivery tag, or empty for all of the channel's. The prefix is reserved, so no queue has that name.
const progressKey = "amq.warren.progress"

func isProgress(c mq.Content) bool {
	return len(c.Exchange()) == 0 && string(c.RoutingKey()) == progressKey
}

// reportProgress needs no permission, because it concerns only the channel's own deliveries. It is no part of a transaction.
func (s *slot) reportProgress(body []byte) error {
	first, last := uint64(0), uint64(math.MaxUint64)
	if text := strings.TrimSpace(string(body)); text != "" {
		tag, err := strconv.ParseUint(text, 10, 64)
		if err != nil || tag == 0 {
			return mq.Errorf(mq.PreconditionFailed, "the body of a message to '%s' must be a delivery tag or empty, not %.32q", progressKey, text)
		}
		first, last = tag, tag
	}

	// A report may cross the acknowledgement or the timeout of its job, so only a tag that was never used is an error.
	held, lastTag := s.conn.out.heldBetween(s.ch, first, last)
	if first > lastTag {
		return mq.Errorf(mq.PreconditionFailed, "unknown delivery tag %d: report progress on the channel that has the delivery", first)
	}
	return s.conn.session.Settle(s.conn.Context(), mq.Settlement{Verdict: mq.Progress, Held: held})
}

// heldBetween returns the unacknowledged deliveries with the tags first..last, and the channel's latest tag.
func (o *writeQueue) heldBetween(ch *channel, first, last uint64) (_ []mq.Held, lastTag uint64) {
	o.Lock()
	defer o.Unlock()
	return slices.Collect(ch.deliveries.unacked.Held(first, last)), ch.deliveries.lastTag
}
