package model

import (
	"math"
	"slices"

	"warren/test/sim/standby/ops"
)

// overheadMax bounds the bytes that a message needs in a stream besides its body.
const overheadMax = 400

// mayBeTrimmed reports whether retention may have removed a message. It removes the oldest segments first.
func (c *checker) mayBeTrimmed(m *Message) bool {
	earlierRemains := func(other *Message) bool { return precedes(other, m) && c.remains(other) }
	return c.mayExceedRetention(m) && !slices.ContainsFunc(c.Messages, earlierRemains)
}

func (c *checker) mayExceedRetention(m *Message) bool {
	if m.Queue != ops.Stream || c.RetainedBytes == 0 {
		return false
	}
	bytes := ops.SegmentBytes // the earlier messages of its segment
	for _, other := range c.Messages {
		if other.Queue == ops.Stream && other.To >= m.From && c.fateOf(other.Action) != discarded {
			bytes += other.Bytes + overheadMax
		}
	}
	return bytes > c.RetainedBytes
}

// checkReading checks that a stream's reader has skipped nothing. If it resumed after a promotion, that includes
// all messages of the new primary, whatever their offsets.
func (c *checker) checkReading(r *Reading) {
	end, known := c.endOf(r)
	if !known {
		return
	}
	for _, d := range c.Deliveries {
		m := d.Message
		if !d.Final || d.Queue != ops.Stream || d.Offset > end || !c.isUnread(d, r.After) || c.isOnLaterBranch(m.Action, r.Action) {
			continue
		}
		if !r.Complete && c.mayExceedRetention(m) {
			continue // a standby's segments end at other offsets, so it can keep more than its primary
		}
		if !slices.ContainsFunc(r.Deliveries, func(read *Delivery) bool { return read.Message == m }) {
			c.report(Offsets, "the reader that began at %v skipped %v at offset %d", r.From, m, d.Offset)
			return
		}
	}
}

// endOf returns the offset up to which a reader has read in the last primary's past.
func (c *checker) endOf(r *Reading) (offset int64, known bool) {
	if r.Complete {
		return math.MaxInt64, true
	}
	for _, d := range slices.Backward(r.Deliveries) {
		if c.fateOf(d.Action) == kept {
			return d.Offset, true
		}
	}
	return 0, false
}

// isUnread reports whether a reader that resumes after a delivery, or begins without one, must get d's message.
func (c *checker) isUnread(d, after *Delivery) bool {
	if after == nil || d.Offset > after.Offset {
		return true
	}
	isNew := c.endsInPromotion(after.Action) && c.isOnLaterBranch(d.Message.Action, after.Action)
	return isNew && !slices.ContainsFunc(c.forksAfter(after.Action), func(f fork) bool { return f.Redeclared })
}
