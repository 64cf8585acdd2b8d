package retention

import (
	"slices"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/stream"
	"warren/mq"
)

// The first trim after a policy has tightened a stream's limits goes to the trash, and all later ones are ordinary
// retention. The stream's state records which change has had its trim, so a new leader knows that too.

// newPolicy returns the entry of a tightened limit that has not had its trim, or nil.
func (o observation) newPolicy(v *meta.View, q *meta.Queue) *meta.TrashEntry {
	if v.TrashLen() == 0 || v.TrashRetentionMs() == 0 {
		return nil
	}

	entry := v.PolicyTrashOf(q)
	if entry == nil || entry.Serial <= o.policySerial {
		return nil
	}
	return entry
}

// trimCommand returns the command that removes the oldest n segments, or nil if none is needed.
func (o observation) trimCommand(n int, policy *meta.TrashEntry) mq.Content {
	first := uint64(0)
	if n > 0 {
		first = o.segments[n].First
	}

	switch {
	case policy != nil:
		trashing := arguments.TrashingOf(policy)
		return stream.TrimToTrash(first, policy.Serial, &trashing)
	case n == 0:
		return nil
	case o.policySerial != 0: // an undo may overtake the command
		return stream.TrimObserved(o.segments[0].First, first)
	}
	return stream.Trim(first)
}

// CountExcessAfterUndo returns how many messages the settings would remove from a stream that has a set back at its
// offsets. set may be nil.
func CountExcessAfterUndo(st *stream.Stream, set *stream.KeptSet, s arguments.StreamSettings, nowMs int64) uint64 {
	o := observe(0, st, nowMs)
	if set != nil {
		o.segments, o.bytes = slices.Concat(set.Segments, o.segments), o.bytes+set.Bytes()
	}

	n := o.excessSegments(s)
	if n == 0 {
		return 0
	}
	return st.MessagesBetween(o.segments[0].First, o.segments[n].First)
}
