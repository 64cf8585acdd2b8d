package handover

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"time"
)

// Letters that their destination does not take are parked in a lot, one for each destination, so
// that they delay no others and cost nothing while they wait. The oldest is sent now and then
// as a probe, and each letter that gets through releases two more.

const (
	retryMin = 200 * time.Millisecond
	retryMax = 5 * time.Second
	// rerouteRate is how many unroutable letters are routed again in a second at most, on average.
	rerouteRate = 4096
)

type lot struct {
	key     string
	letters oldestFirst
	wait    time.Duration // until the next probe
	armed   bool
	// index is that of the metadata by which the letters reach no queue; 0 if they have queues.
	index uint64
}

// parkOwed parks a letter with the others that are owed to the same queues.
func (c *Courier) parkOwed(x *Letter) { c.park(x, fmt.Sprint(x.Owed)) }

// parkUnroutable parks a letter until the metadata are newer than index.
func (c *Courier) parkUnroutable(x *Letter, index uint64) {
	l := c.park(x, fmt.Sprint(x.Source))
	if len(l.letters) == 1 || index < l.index {
		l.index = index
	}
}

func (c *Courier) park(x *Letter, key string) *lot {
	l := c.lots[key]
	if l == nil {
		l = &lot{key: key, wait: retryMin}
		c.lots[key] = l
	}
	if x.lot != nil && x.lot != l {
		c.release(x.lot, 2) // it got past the destination that it waited for
	}
	x.lot = l
	heap.Push(&l.letters, x)
	c.arm(l)
	c.block(x)
	return l
}

func (c *Courier) block(x *Letter) {
	if !x.blocked && !x.gone {
		c.update(x, func() { x.blocked = true })
		c.shard.Blocked(x)
	}
}

func (c *Courier) arm(l *lot) {
	if l.armed {
		return
	}
	l.armed = true
	wait := l.wait
	if l.index != 0 {
		wait += time.Duration(len(l.letters)) * time.Second / rerouteRate
	}
	c.after(wait, func() { c.probe(l) })
}

// probe sends some letters of a lot again, and drops the lot when it is empty.
func (c *Courier) probe(l *lot) {
	l.armed, l.wait = false, min(2*l.wait, retryMax)
	switch {
	case len(l.letters) == 0:
		delete(c.lots, l.key)
		return
	case l.index == 0:
		// A second letter, in case the first is too large for a limit in bytes.
		if c.unpark(l, 1); len(l.letters) > 0 && l.wait == retryMax {
			c.resume(heap.Remove(&l.letters, rand.IntN(len(l.letters))).(*Letter))
		}
	case l.index != c.node.View().Index():
		c.unpark(l, len(l.letters))
	}
	c.arm(l)
}

// release sends n more letters of a lot whose destination has made progress.
func (c *Courier) release(l *lot, n int) {
	if l.index == 0 {
		l.wait = retryMin
		c.unpark(l, n)
	}
}

func (c *Courier) unpark(l *lot, n int) {
	for n > 0 && len(l.letters) > 0 {
		if x := heap.Pop(&l.letters).(*Letter); !x.gone {
			c.resume(x)
			n--
		}
	}
}

// resume makes a letter pending again.
func (c *Courier) resume(x *Letter) {
	c.pending.add(x)
	c.wake()
}

// oldestFirst is a heap of letters by the order in which they began.
type oldestFirst []*Letter

func (h oldestFirst) Len() int           { return len(h) }
func (h oldestFirst) Less(i, j int) bool { return h[i].order < h[j].order }
func (h oldestFirst) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *oldestFirst) Push(x any)        { *h = append(*h, x.(*Letter)) }

func (h *oldestFirst) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return x
}
