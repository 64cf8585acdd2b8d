package trash

import (
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/queuearg"
)

// erasuresPerEntry limits the operations of one entry of the metadata log.
const erasuresPerEntry = 1000

// Erase makes entries unrecoverable, and stops their undos. It is audited.
func (s *Service) Erase(ctx context.Context, entries []*Entry) error {
	if len(entries) == 0 {
		return nil
	}
	if err := s.erase(ctx, entries, stopUndos); err != nil {
		return err
	}

	if len(entries) == 1 && !entries[0].OfEarlierVHost {
		s.audit(ctx, "trash.erase", entries[0], "")
		return nil
	}

	// A role may see one vhost and not another. The administrator of a vhost sees nothing of an earlier one with its name.
	byScope := map[meta.Audit][]*Entry{}
	for _, e := range entries {
		scope := meta.Audit{Action: "trash.erase", VHost: e.VHost, Name: e.VHost}
		if e.OfEarlierVHost {
			scope.VHost = ""
		}
		byScope[scope] = append(byScope[scope], e)
	}

	for audit, erased := range byScope {
		audit.Detail = describeErased(erased)
		s.o.Operator.Audit(ctx, audit)
	}
	return nil
}

func describeErased(entries []*Entry) string {
	if len(entries) == 1 {
		return describeEntry(entries[0])
	}

	var size Size
	for _, e := range entries {
		size.add(e.Size)
	}
	return fmt.Sprintf("%d entries, %d messages", len(entries), size.Messages)
}

// SetRetention sets how long the trash keeps its entries, including the present ones. 0 turns it off, and empties it.
func (s *Service) SetRetention(ctx context.Context, d time.Duration) error {
	if d < 0 || d > retentionMax || d > 0 && d < time.Second {
		return mq.Errorf(mq.PreconditionFailed, "the retention of the trash must be 0, or from a second to ten years")
	}
	if _, err := s.o.Operator.Administer(ctx, meta.SetTrashRetention(d.Milliseconds())); err != nil || d > 0 {
		return err
	}

	// The leaders would do this within seconds. But if the trash were turned on before that, the entries would be back.
	listing, err := s.list(ctx, 0)
	if err != nil {
		return err
	}
	if err := s.erase(ctx, listing.Entries, stopUndos); err != nil {
		return err
	}
	return listing.Err()
}

// EraseUnwantedAcks erases the acknowledged messages of the queues that kept them in an earlier View, and no longer do.
// Their leaders would do this within seconds. But if a policy were set again before that, the messages would stay.
func (s *Service) EraseUnwantedAcks(ctx context.Context, before *meta.View, vhosts []string) error {
	v := s.o.Meta.View()

	var queues []*meta.Queue
	for _, vhost := range vhosts {
		for old := range before.EachQueue(vhost) {
			if arguments.KeepAcksMs(old) == 0 || old.IsStream() {
				continue
			}
			if q := v.QueueByID(old.ID); q != nil && arguments.KeepAcksMs(q) == 0 {
				queues = append(queues, q)
			}
		}
	}

	r := Request{Action: Erase, Selection: Selection{IsAcked: true, Period: queue.Period{ToMs: math.MaxInt64 - 1}}}
	ctx, cancel := context.WithTimeout(ctx, acksErasureTimeout)
	defer cancel()
	return forEach(len(queues), func(i int) error {
		if _, err := s.ask(ctx, queues[i].ID, queues[i].Group, r); err != nil {
			return mq.Errorf(mq.InternalError, "the change is stored, but queue '%s' is unavailable: it erases its acknowledged messages when it is back", queues[i].Name)
		}
		return nil
	})
}

// acksErasureTimeout exceeds a failover.
const acksErasureTimeout = 10 * time.Second

const retentionMax = queuearg.DurationMsMax * time.Millisecond

// undoRule says what an erasure does with an entry that is being undone.
type undoRule bool

const (
	stopUndos  undoRule = false
	spareUndos undoRule = true
)

func (s *Service) erase(ctx context.Context, entries []*Entry, rule undoRule) error {
	if rule == stopUndos {
		s.auditStoppedUndos(ctx, entries)
	}

	type set struct {
		entry mq.TrashID
		*Part
	}
	var sets []set
	var ops []meta.Op
	for _, e := range entries {
		if e.IsDeletion() {
			// Its queues may have older sets. The metadata leader removes the record once it has seen that they have none.
			ops = append(ops, meta.TrashErase{ID: e.ID, KeepsOlderSets: len(e.Parts) > 0, SparesUndo: bool(rule)})
			continue
		}
		for i := range e.Parts {
			sets = append(sets, set{e.ID, &e.Parts[i]})
		}
	}

	if err := s.propose(ctx, ops); err != nil {
		return err
	}
	return forEach(len(sets), func(i int) error {
		if sets[i].IsStream() {
			return s.commandStream(ctx, sets[i].Group, sets[i].Queue, stream.Erase(sets[i].entry, bool(rule)))
		}

		r := Request{Action: Erase, Selection: Selection{Entry: sets[i].entry}, SparesUndo: bool(rule)}
		_, err := s.ask(ctx, sets[i].Queue, sets[i].Group, r)
		return err
	})
}

// removeFinished removes the records of deletions that are undone or erased. One whose queues have older sets only ends.
// The entries must be from a listing that had all their groups.
func (s *Service) removeFinished(ctx context.Context, entries []*Entry) error {
	var ops []meta.Op
	for _, e := range entries {
		if !e.older.exists || !e.deletion.Ended {
			ops = append(ops, meta.TrashErase{ID: e.ID, KeepsOlderSets: e.older.exists})
		}
	}
	return s.propose(ctx, ops)
}

func (s *Service) propose(ctx context.Context, ops []meta.Op) error {
	for batch := range slices.Chunk(ops, erasuresPerEntry) {
		results, err := s.o.Meta.Propose(ctx, batch...)
		if err != nil {
			return err
		}

		for _, r := range results {
			if err := r.Error(); err != nil {
				return err
			}
		}
	}
	return nil
}
