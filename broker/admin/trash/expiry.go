package trash

import (
	"cmp"
	"context"
	"slices"
	"time"

	"warren/fsm/meta"
	"warren/internal/tick"
	"warren/mq"
)

const (
	expiryInterval = time.Second
	// expiryTimeout limits one round, so that an unavailable group does not delay the others for long.
	expiryTimeout = 30 * time.Second
	// endedInterval is how often a record is checked that has ended, and stays for the older sets of its queues.
	endedInterval = time.Minute

	// The records of deletions are in the memory of every node, also those that stay only for the older sets of their
	// queues. Above DeletionsMax of them, or definitionBytesMax, the smallest are erased until a tenth is free.
	DeletionsMax       = 10_000
	definitionBytesMax = 32 << 20
	// memoryAlarmDivisor lowers both limits while a node has a memory alarm.
	memoryAlarmDivisor = 10
)

// recordLoad is the number of records of deletions, and the size of their definitions.
type recordLoad struct{ deletions, definitionBytes int }

func (l *recordLoad) add(d *meta.TrashEntry) {
	l.deletions++
	l.definitionBytes += d.DefinitionBytes()
}

// exceeds is false for a single deletion, however large.
func (l recordLoad) exceeds(limit recordLoad) bool {
	return l.deletions > limit.deletions || l.deletions > 1 && l.definitionBytes > limit.definitionBytes
}

func (s *Service) recordLimit() recordLoad {
	if s.o.LowOnMemory() {
		return recordLoad{DeletionsMax / memoryAlarmDivisor, definitionBytesMax / memoryAlarmDivisor}
	}
	return recordLoad{DeletionsMax, definitionBytesMax}
}

// EraseExpired erases what has been kept for long enough, until ctx ends. Each node does so for the groups that it
// leads, and the metadata leader for the records of deletions. It also continues the undos that append to streams.
func (s *Service) EraseExpired(ctx context.Context) {
	k := recordKeeper{Service: s, checked: map[mq.TrashID]time.Time{}}
	streams := newStreamKeeper(s)
	defer streams.joins.Wait()

	for tick.Wait(ctx, expiryInterval) {
		if s.o.Meta.View().IsPassive() {
			continue
		}

		streams.tend(ctx)

		roundCtx, cancel := context.WithTimeout(ctx, expiryTimeout)
		s.eraseExpiredSets(roundCtx)
		if s.o.Meta.Leads() {
			if err := k.eraseRecords(roundCtx); err != nil && ctx.Err() == nil {
				s.o.Log.Debug("could not erase old entries of the trash", "err", err)
			}
		}
		cancel()
	}
}

func (s *Service) eraseExpiredSets(ctx context.Context) {
	groups := slices.DeleteFunc(s.o.Groups(), func(g Group) bool { return !g.HasExpired() })
	if len(groups) == 0 {
		return
	}

	c, err := s.o.Meta.Current(ctx)
	if err != nil {
		return // the next round tries again
	}
	for _, g := range groups {
		g.EraseExpired(c)
	}
}

// recordKeeper removes records of the trash from the metadata.
type recordKeeper struct {
	*Service
	checked map[mq.TrashID]time.Time // when the records that have ended were last found to be needed
}

// chores is the work that the records of a View need.
type chores struct {
	expired      []meta.Op
	needsListing bool // some may be finished, or there are too many
}

func (k *recordKeeper) findChores(v *meta.View) (found chores) {
	nowMs, retentionMs := k.o.NowMs(), v.TrashRetentionMs()
	var load recordLoad
	for d := range v.Trash() {
		isExpired := retentionMs == 0 || d.AtMs+retentionMs <= nowMs
		switch {
		case !d.IsDeletion() && isExpired:
			found.expired = append(found.expired, meta.TrashErase{ID: d.ID})
		case !d.IsDeletion():
		case d.Ended:
			load.add(d)
			found.needsListing = found.needsListing || time.Since(k.checked[d.ID]) >= endedInterval
		case d.HasDestinations():
			found.needsListing = true
		case isExpired: // an older set may be being undone
			found.expired = append(found.expired, meta.TrashErase{ID: d.ID, KeepsOlderSets: len(d.Queues) > 0, SparesUndo: true})
		default:
			load.add(d)
		}
	}

	found.needsListing = found.needsListing || load.exceeds(k.recordLimit())
	return found
}

func (k *recordKeeper) eraseRecords(ctx context.Context) error {
	if found := k.findChores(k.o.Meta.View()); len(found.expired) == 0 && !found.needsListing {
		return nil
	}

	c, err := k.o.Meta.Current(ctx)
	if err != nil {
		return err
	}
	found := k.findChores(c.View())
	if err := k.propose(ctx, found.expired); err != nil || !found.needsListing {
		return err
	}

	listing, err := k.list(ctx, 0)
	if err != nil {
		return err
	}
	finished, stopped, others := k.sortDeletions(&listing)
	if err := k.propose(ctx, stopped); err != nil {
		return err
	}
	if err := k.removeFinished(ctx, finished); err != nil {
		return err
	}
	return k.eraseSmallest(ctx, others)
}

// sortDeletions returns the deletions that are finished, the operations for those whose undo has stopped, and those
// whose records stay. It leaves out those that are being undone, or have a queue in an unavailable group.
func (k *recordKeeper) sortDeletions(listing *Listing) (finished []*Entry, stopped []meta.Op, others []*Entry) {
	clear(k.checked)
	for _, e := range listing.Entries {
		isUnknown := slices.ContainsFunc(e.Parts, func(p Part) bool { return slices.Contains(listing.Unavailable, p.Group) })
		switch {
		case !e.IsDeletion() || isUnknown:
		case e.isFinished():
			finished = append(finished, e)
			k.checked[e.ID] = time.Now()
			if e.older.exists {
				others = append(others, e)
			}
		case !e.deletion.HasDestinations():
			others = append(others, e)
		case !e.isSending():
			stopped = append(stopped, meta.TrashStop{ID: e.ID})
		}
	}
	return finished, stopped, others
}

// eraseSmallest enforces the limits on the records. It spares the largest deletions, however many small ones follow.
// A record takes the older sets of its queues along, because it would otherwise have to stay for them.
func (k *recordKeeper) eraseSmallest(ctx context.Context, deletions []*Entry) error {
	deletions = slices.DeleteFunc(deletions, func(e *Entry) bool { return e.older.isUndoing })

	var load recordLoad
	for _, e := range deletions {
		load.add(e.deletion)
	}
	limit := k.recordLimit()
	if !load.exceeds(limit) {
		return nil
	}

	weigh := func(e *Entry) int64 { return e.StoredBytes + e.older.StoredBytes + int64(e.deletion.DefinitionBytes()) }
	slices.SortFunc(deletions, func(a, b *Entry) int {
		return cmp.Or(cmp.Compare(weigh(a), weigh(b)), cmp.Compare(a.serial(), b.serial()))
	})

	var smallest, older []*Entry
	goal := recordLoad{limit.deletions / 10 * 9, limit.definitionBytes / 10 * 9}
	for load.exceeds(goal) {
		e := deletions[len(smallest)]
		smallest, older = append(smallest, e), append(older, e.older.entries...)
		load.deletions--
		load.definitionBytes -= e.deletion.DefinitionBytes()
	}

	// Only a set's leader knows for certain that it is not being undone. The next round removes the records.
	k.o.Log.Info("the trash has too many deletions, so the smallest are erased", "entries", len(smallest))
	if err := k.erase(ctx, slices.Concat(smallest, older), spareUndos); err != nil {
		return err
	}

	k.noteSmallest(smallest)
	return nil
}
