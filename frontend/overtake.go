package frontend

import (
	"context"
	"slices"
)

// Overtaking is what BacklogQueue.Overtake does with an item.
type Overtaking uint8

// The values of Overtaking.
const (
	HoldsBack      Overtaking = iota // the item keeps its turn, and so do all later ones
	MayBeOvertaken                   // the item keeps its turn
	Handled                          // the item is done, and leaves the queue
)

// Overtake offers the items behind the current one to try, in order, and also those that are added later. It calls flush
// when it has handled some and has no more. It returns when ctx ends, or an item holds the others back.
//
// It is for a current item that waits for long. The handler must not return from that item before Overtake has returned.
func (q *BacklogQueue[T]) Overtake(ctx context.Context, try func(T) Overtaking, flush func()) {
	added := make(chan struct{}, 1)
	q.notifyOfAdditions(added)
	defer q.notifyOfAdditions(nil)

	for next, mayContinue := 0, true; mayContinue; {
		next, mayContinue = q.overtakeFrom(ctx, next, try, flush)
		if mayContinue {
			select {
			case <-added:
			case <-ctx.Done():
				return
			}
		}
	}
}

func (q *BacklogQueue[T]) notifyOfAdditions(added chan struct{}) {
	q.conn.backlog.mu.Lock()
	defer q.conn.backlog.mu.Unlock()
	q.added = added
}

// overtakeFrom offers the present items from position i, and returns the position behind them.
func (q *BacklogQueue[T]) overtakeFrom(ctx context.Context, i int, try func(T) Overtaking, flush func()) (next int, mayContinue bool) {
	hasHandled := false
	defer func() {
		if hasHandled {
			flush()
		}
	}()

	for ctx.Err() == nil {
		item, ok := q.itemAt(i)
		if !ok {
			return i, true
		}

		switch try(item) {
		case HoldsBack:
			return i, false
		case MayBeOvertaken:
			i++
		case Handled:
			q.removeAt(i)
			hasHandled = true
		}
	}
	return i, false
}

func (q *BacklogQueue[T]) itemAt(i int) (item T, ok bool) {
	q.conn.backlog.mu.Lock()
	defer q.conn.backlog.mu.Unlock()
	if i == len(q.entries) {
		return item, false
	}
	return q.entries[i].item, true
}

func (q *BacklogQueue[T]) removeAt(i int) {
	b := &q.conn.backlog
	b.mu.Lock()
	bytes := q.entries[i].bytes
	q.entries = slices.Delete(q.entries, i, i+1)
	b.mu.Unlock()

	b.memory.Release(bytes)
	b.wakeReader()
}
