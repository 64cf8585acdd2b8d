package disk

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"
)

// changeAtRandom is one step of a history. A queue that is blocked does not grow.
func changeAtRandom(r *rand.Rand, d *contents, p *Plan) {
	part := func(bytes int64) int64 { return int64(float64(max(0, bytes)) * r.Float64()) }
	i := r.IntN(len(d.queues))
	queue, mayGrow := &d.queues[i], !p.Alarm && p.judge[queueID(i)].blockedAtBytes == 0

	switch step := r.IntN(10); {
	case step <= 2 && mayGrow:
		*queue += part(d.free())
	case step == 3 && mayGrow: // acknowledged at once
		d.kept += part(d.free())
	case step == 4: // consumed
		removed := part(*queue)
		*queue, d.garbage = *queue-removed, d.garbage+removed
	case step == 5: // purged
		*queue, d.kept = 0, d.kept+*queue
	case step == 6: // the log
		d.garbage += part(d.free() / 2)
	case step == 7:
		d.foreign = part(d.foreign + d.free())
	case step == 8:
		d.isPinned = !d.isPinned
	case step == 9:
		d.isStuck = !d.isStuck
	}
}

// checkAtRest checks a node that has had the time to do all that it can.
func checkAtRest(t *testing.T, n *fakeNode) {
	d, a, p := n.contents(), n.Account(), n.plan.Load()
	fail := func(what string) { t.Fatalf("%s\ndisk: %+v\naccount: %+v\nplan: %+v", what, d, a, p) }

	if p.Block.NearlyShort && a.Freeing > 0 {
		fail("space that cannot be freed is counted")
	}
	if p.Block.NearlyShort && a.Room() > max(0, a.Headroom()+d.kept) {
		fail("a copy gets space that cannot be freed")
	}

	waits := len(p.Block.Largest) > 0 && !p.Alarm || p.Alarm && a.Headroom()+d.kept > 0
	if waits && d.kept > 0 && !d.isStuck {
		fail("a publisher waits while something kept could go")
	}
	if waits && d.garbage > 0 && !d.isPinned {
		fail("a publisher waits while space could be freed")
	}

	isPagedForKept := d.free() < d.size/pagedDivisor && d.free()+d.kept >= d.size/pagedDivisor
	if isPagedForKept && d.kept > d.size/200 && !d.isStuck {
		fail("kept messages take the disk to 80 %")
	}
}

func TestRandomHistories(t *testing.T) {
	for seed := range uint64(30) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			size := []int64{512 * mib, 20 << 30, 4 << 40}[seed%3]

			withNode(t, contents{size: size}, func(t *testing.T, n *fakeNode) {
				for range 15 {
					for range 1 + r.IntN(5) {
						n.change(time.Duration(r.IntN(400))*time.Millisecond, func(d *contents) { changeAtRandom(r, d, n.plan.Load()) })
					}
					pass(2 * restTime)
					checkAtRest(t, n)
				}

				n.change(restTime, func(d *contents) { *d = contents{size: size, garbage: d.garbage + d.live(), kept: d.kept} })
				if p := n.plan.Load(); p.Alarm || len(p.Block.Largest) > 0 {
					t.Errorf("the shortage outlasts its cause: %+v", p)
				}
			})
		})
	}
}
