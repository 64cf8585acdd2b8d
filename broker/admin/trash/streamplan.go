package trash

import (
	"context"
	"fmt"
	"slices"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq"
)

// The messages of a stream return to their offsets if the stream itself is restored, or still begins where they end.
// Otherwise they are appended to their destination; see streamjoin.go.

// IsStream reports whether the part's messages are those of a stream.
func (p *Part) IsStream() bool { return p.Group.Streams() }

// checkStreamDestination refuses a queue for the messages of a stream.
func checkStreamDestination(q *meta.Queue) error {
	if q.IsStream() {
		return nil
	}
	return mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' is not a stream: delete it first, or name a stream with --to STREAM", q.Name, q.VHost)
}

// withStreamsRestored returns the operations of a plan, extended so that the streams that they declare are the kept ones.
func withStreamsRestored(plan *Plan) []meta.Op {
	first := slices.IndexFunc(plan.Ops, func(op meta.Op) bool {
		d, isDeclaration := op.(meta.QueueDeclare)
		return isDeclaration && d.Group.Streams()
	})
	if first < 0 {
		return plan.Ops
	}

	// Their declarations then change nothing.
	return slices.Insert(slices.Clone(plan.Ops), first, meta.Op(meta.TrashRestoreStreams{ID: plan.Entry.ID}))
}

// planStreams notes which messages get new offsets, and refuses an undo whose messages retention would drop again.
func (s *Service) planStreams(ctx context.Context, plan *Plan) error {
	var transfers []*Transfer
	arrivingBytes := map[string]int64{} // with --to, several parts have one destination
	for i := range plan.Transfers {
		if t := &plan.Transfers[i]; t.IsStream() {
			transfers = append(transfers, t)
			arrivingBytes[t.To] += t.StoredBytes
		}
	}

	if err := s.checkStoppedJoins(ctx, plan.Entry, transfers); err != nil {
		return err
	}

	isAppended := make([]bool, len(transfers))
	err := forEach(len(transfers), func(i int) (err error) {
		isAppended[i], err = s.checkStreamTransfer(ctx, plan, transfers[i], arrivingBytes[transfers[i].To])
		return err
	})

	for i, t := range transfers {
		if isAppended[i] {
			plan.Notes = append(plan.Notes, describeAppending(plan.Entry, t))
		}
	}
	return err
}

func describeAppending(e *Entry, t *Transfer) string {
	note := fmt.Sprintf("the messages of stream '%s' are appended to stream '%s', with new offsets and timestamps", t.Name, t.To)
	switch {
	case t.into.ID == t.Queue:
		return note + ", because retention has dropped the messages that followed them"
	case e.IsDeletion():
		return note + "; its stored offsets, its publishing IDs and what a policy had trimmed from it do not return"
	}
	return note
}

func (s *Service) checkStreamTransfer(ctx context.Context, plan *Plan, t *Transfer, arrivingBytes int64) (isAppended bool, _ error) {
	limits := arguments.OfStream(t.into)
	r := Request{Action: Observe}
	id, group := t.into.ID, t.into.Group
	if id == 0 || id == t.Queue { // the stream takes its own messages back
		r = Request{Action: Inspect, Selection: plan.Entry.selection(), StreamMaxBytes: limits.MaxBytes, StreamMaxAgeMs: limits.MaxAgeMs}
		id, group = t.Queue, t.Group
	}

	report, err := s.ask(ctx, id, group, r)
	if err != nil {
		return false, err
	}

	found, problem := &report.Stream, ""
	switch bytes := found.Bytes + arrivingBytes; {
	case found.LaterEntry != 0 && plan.options.To == "":
		return false, mq.Errorf(mq.PreconditionFailed, "nothing was changed, because the later messages of stream '%s' are in entry %s: undo that first", t.Name, found.LaterEntry)
	case plan.options.Force:
	case found.Excess > 0:
		problem = fmt.Sprintf("the retention of stream '%s' would drop %d messages at once", t.To, found.Excess)
	case !found.KeepsOffsets && limits.MaxBytes >= 0 && bytes > limits.MaxBytes:
		problem = fmt.Sprintf("the limit max-length-bytes %d of stream '%s' would drop messages, which have %d bytes", limits.MaxBytes, t.To, bytes)
	}

	if problem != "" {
		return false, mq.Errorf(mq.PreconditionFailed, "nothing was changed, because %s. Change that first, or undo with --to STREAM or --force", problem)
	}
	return !found.KeepsOffsets, nil
}
