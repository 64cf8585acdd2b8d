package disk

import (
	"context"
	"log/slog"
	"sync"
	"testing"
	"time"

	"warren/broker/shard"
	"warren/internal/simtime"
	"warren/mq"
	"warren/node/settings"
)

const mib = 1 << 20

// restTime exceeds every interval of a Keeper.
const restTime = thoroughInterval + 2*measureIntervalMax

// contents is what a disk holds.
type contents struct {
	size, foreign int64
	queues        [4]int64 // by ID - 1
	kept, garbage int64

	isPinned bool // no garbage can be freed, as during a backup or while a node is down
	isStuck  bool // nothing can be erased
}

func (c contents) live() int64 { return c.queues[0] + c.queues[1] + c.queues[2] + c.queues[3] }
func (c contents) free() int64 { return c.size - c.foreign - c.live() - c.kept - c.garbage }

// fakeNode implements Node on a disk with the default limit.
type fakeNode struct {
	*Keeper
	onPlan func(*Account, *Plan)

	diskMu sync.Mutex
	disk   contents
}

func withNode(t *testing.T, disk contents, test func(t *testing.T, n *fakeNode)) {
	simtime.Test(t, func(t *testing.T) {
		n, log := &fakeNode{disk: disk}, slog.New(slog.DiscardHandler)
		c := settings.Config{BallastBytes: 1}
		c.Tuning.DiskSpace = func() (free, size uint64) {
			d := n.contents()
			return uint64(max(0, d.free())), uint64(d.size)
		}
		n.Keeper = NewKeeper(NewMeter(&c, log), n, log)
		n.onPlan = func(a *Account, p *Plan) {
			if len(p.Block.Largest) > 0 && !p.Alarm && a.Kept > 0 && (p.GiveWay == nil || *p.GiveWay != Erasure{}) {
				t.Errorf("queues wait while %d bytes are kept: %+v", a.Kept, p)
			}
		}

		ctx, stop := context.WithCancel(t.Context())
		var running sync.WaitGroup
		defer running.Wait()
		defer stop()
		running.Go(func() { n.Run(ctx) })

		time.Sleep(restTime)
		test(t, n)
	})
}

// pass lets simulated time pass.
func pass(d time.Duration) { time.Sleep(d) }

func (n *fakeNode) contents() contents {
	n.diskMu.Lock()
	defer n.diskMu.Unlock()
	return n.disk
}

// change changes the disk, and lets time pass.
func (n *fakeNode) change(then time.Duration, f func(*contents)) {
	n.diskMu.Lock()
	f(&n.disk)
	n.diskMu.Unlock()
	time.Sleep(then)
}

func (n *fakeNode) blocked() (ids []mq.QueueID) {
	for _, q := range n.plan.Load().Block.Largest {
		ids = append(ids, q.ID)
	}
	return ids
}

func (n *fakeNode) Count(a *Account) {
	d := n.contents()
	a.Live, a.Kept, a.HasLimit = d.live(), d.kept, func(mq.QueueID) bool { return false }
}

func (n *fakeNode) QueueSizes() (sizes []shard.QueueSize) {
	for i, bytes := range n.contents().queues {
		if bytes > 0 {
			sizes = append(sizes, shard.QueueSize{Queue: mq.QueueID(i + 1), Group: 1, Bytes: bytes})
		}
	}
	return sizes
}

// Free frees only the garbage that it finds at its start.
func (n *fakeNode) Free(context.Context, Effort) (more bool) {
	found := n.contents().garbage
	time.Sleep(200 * time.Millisecond)
	n.change(0, func(d *contents) {
		if !d.isPinned {
			d.garbage -= found
		}
	})
	return false
}

// GiveWay takes all kept messages to be older than any alarm.
func (n *fakeNode) GiveWay(_ context.Context, e Erasure) (found bool, _ error) {
	n.change(0, func(d *contents) {
		if found = !d.isStuck && !e.SparesEarlier && d.kept > e.BytesMax; found {
			d.kept, d.garbage = e.BytesMax, d.garbage+d.kept-e.BytesMax
		}
	})
	return found, nil
}

func (n *fakeNode) Announce(a *Account, p *Plan) { n.onPlan(a, p) }
