package budget

import (
	"sync"
	"sync/atomic"
	"time"
)

const (
	groupLimitMin = 16
	// groupLimitFactor applies while the backstop is not engaged. Some limit must remain, because the tasks free memory:
	// the first ones release the backstop, and all the others would then start at once.
	groupLimitFactor = 8
	groupStallTime   = 250 * time.Millisecond
)

// Group is like a sync.WaitGroup that limits its goroutines, more so while the backstop is engaged. The limit quadruples whenever
// none has ended for groupStallTime, so that tasks that wait for a failed node do not use up the others' time. One
// goroutine calls Go, and then Wait.
type Group struct {
	backstop *Backstop
	limit    int64
	running  atomic.Int64
	ended    chan struct{} // cap 1
	tasks    sync.WaitGroup
}

// NewGroup returns a Group for many short tasks.
func (b *Backstop) NewGroup() *Group {
	return &Group{backstop: b, limit: groupLimitMin, ended: make(chan struct{}, 1)}
}

// Go runs f on a new goroutine, as soon as the limit allows.
func (g *Group) Go(f func()) {
	for g.isFull() {
		select {
		case <-g.ended:
		case <-time.After(groupStallTime):
			g.limit *= 4
		}
	}
	g.running.Add(1)
	g.tasks.Go(func() {
		f()
		g.running.Add(-1)
		select {
		case g.ended <- struct{}{}:
		default:
		}
	})
}

func (g *Group) isFull() bool {
	if g.backstop.Engaged() {
		return g.running.Load() >= g.limit
	}
	return g.running.Load() >= g.limit*groupLimitFactor
}

// Wait returns when all tasks have ended.
func (g *Group) Wait() { g.tasks.Wait() }
