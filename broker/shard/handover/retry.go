package handover

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"time"

	"warren/mq"
)

// Transfers that a destination does not accept are parked in a retry queue, one per destination, so they
// delay no others and cost nothing while they wait. The oldest is resent periodically as a probe, and each
// success releases two more.

const (
	retryMin = 200 * time.Millisecond
	retryMax = 5 * time.Second
	// rerouteRate is the maximum average number of unroutable transfers rerouted per second.
	rerouteRate = 4096
)

type retryQueue struct {
	key       string
	transfers oldestFirst
	backlog
	targets []mq.QueueID  // the queues that its transfers wait for
	wait    time.Duration // until the next probe
	// index is the metadata index at which the transfers were unroutable; 0 if they have targets.
	index uint64
}

// parkForRetry parks a transfer with others that have the same remaining queues.
func (c *Sender) parkForRetry(x *Transfer) {
	l := c.ensureRetryQueue(fmt.Sprint(x.Owed))
	l.targets = x.Owed
	for _, id := range l.targets {
		c.refusing[id] = l
	}
	c.setRetryQueue(x, l)
	c.park(x, l)
}

// parkUnroutable parks a transfer until the metadata are newer than index.
func (c *Sender) parkUnroutable(x *Transfer, index uint64) {
	l := c.ensureRetryQueue(fmt.Sprint(x.Source))
	if l.size() == 0 || index < l.index {
		l.index = index
	}
	c.setRetryQueue(x, l)
	if c.mustBacklog(x, l) {
		c.addToBacklog(x, l)
	} else {
		c.park(x, l)
	}
}

// ensureRetryQueue returns the retry queue for key, with its timer running.
func (c *Sender) ensureRetryQueue(key string) *retryQueue {
	l := c.retryQueues[key]
	if l == nil {
		l = &retryQueue{key: key, wait: retryMin}
		c.retryQueues[key] = l
		c.scheduleProbe(l)
	}
	return l
}

func (l *retryQueue) size() int { return len(l.transfers) + l.bundled }

// setRetryQueue records that x is about to wait in l.
func (c *Sender) setRetryQueue(x *Transfer, l *retryQueue) {
	if x.retryQueue != nil && x.retryQueue != l {
		c.release(x.retryQueue, 2) // its previous destination has accepted it
	}
	x.retryQueue = l
}

func (c *Sender) park(x *Transfer, l *retryQueue) {
	heap.Push(&l.transfers, x)
	c.countParked(x, 1)
	c.block(x)
}

func (c *Sender) countParked(x *Transfer, sign int) {
	if x.droppable() {
		return
	}
	c.parked += sign
	if x.partial {
		c.parkedPartial += sign
	}
}

func (c *Sender) block(x *Transfer) {
	if !x.blocked && !x.gone {
		c.update(x, func() { x.blocked = true })
		c.shard.Blocked(x)
	}
}

func (c *Sender) scheduleProbe(l *retryQueue) {
	wait := l.wait
	if l.index != 0 {
		wait += time.Duration(l.size()) * time.Second / rerouteRate
	}
	c.after(wait, func() { c.probe(l) })
}

// probe resends some transfers of a retry queue, or deletes the queue if it is empty.
func (c *Sender) probe(l *retryQueue) {
	l.wait = min(2*l.wait, retryMax)
	switch {
	case l.size() == 0:
		delete(c.retryQueues, l.key)
		for _, id := range l.targets {
			if c.refusing[id] == l {
				delete(c.refusing, id)
			}
		}
		return
	case l.index == 0:
		// Also try a second transfer, in case the first is too large for a byte limit.
		c.unpark(l, 1)
		if len(l.transfers) > 0 && l.wait == retryMax {
			x := heap.Remove(&l.transfers, rand.IntN(len(l.transfers))).(*Transfer)
			c.countParked(x, -1)
			c.resume(x)
		}
	case l.index != c.node.View().Index():
		c.unpark(l, len(l.transfers))
		c.releaseWholeBacklog(l)
	}
	c.scheduleProbe(l)
}

// release resends n more transfers after their destination has made progress.
func (c *Sender) release(l *retryQueue, n int) {
	if l.index == 0 {
		l.wait = retryMin
		c.unpark(l, n)
	}
}

func (c *Sender) unpark(l *retryQueue, n int) {
	for n > 0 && len(l.transfers) > 0 {
		x := heap.Pop(&l.transfers).(*Transfer)
		c.countParked(x, -1)
		if !x.gone {
			c.resume(x)
			n--
		}
	}
	c.releaseBacklog(l, n)
}

// resume makes a transfer pending again.
func (c *Sender) resume(x *Transfer) {
	c.pending.add(x)
	c.wake()
}

// oldestFirst is a heap of transfers in start order.
type oldestFirst []*Transfer

func (h oldestFirst) Len() int           { return len(h) }
func (h oldestFirst) Less(i, j int) bool { return h[i].order < h[j].order }
func (h oldestFirst) Swap(i, j int)      { h[i], h[j] = h[j], h[i] }
func (h *oldestFirst) Push(x any)        { *h = append(*h, x.(*Transfer)) }

func (h *oldestFirst) Pop() any {
	last := len(*h) - 1
	x := (*h)[last]
	(*h)[last] = nil
	*h = (*h)[:last]
	return x
}
