package handover

import (
	"container/heap"
	"fmt"
	"math/rand/v2"
	"slices"
	"time"

	"warren/mq"
)

// Transfers that a destination does not accept are parked in a retry queue, one per destination, so they
// delay no others and cost nothing while they wait. The oldest is resent periodically as a probe, and each
// success releases two more. Those that wait for a full queue are released by its line instead (line.go).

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
	targets    []mq.QueueID // the queues that its transfers wait for
	inLine     bool         // each of its targets has a line, unless it is empty
	probeDelay time.Duration
	// unroutableIndex is the metadata index at which the transfers were unroutable; 0 if they have targets.
	unroutableIndex uint64
}

// parkForRetry makes a transfer wait with others that have the same remaining queues.
func (c *Sender) parkForRetry(x *Transfer) {
	l := c.retryQueueFor(x, x.Owed)
	narrows := c.shouldNarrow(x, l)
	c.setRetryQueue(x, l)
	if narrows {
		if l.inLine {
			c.activateFor(x, x.Owed)
		}
		c.narrow(x)
	} else {
		c.park(x, l)
	}
}

// retryQueueFor returns the retry queue in which x waits for the given queues, which must be sorted.
func (c *Sender) retryQueueFor(x *Transfer, targets []mq.QueueID) *retryQueue {
	inLine := x.waitsInLine && slices.ContainsFunc(targets, c.hasLine)
	key := fmt.Sprint(targets, inLine)
	if inLine && x.Source.IsTransactionQueue() { // see lineLimit.firstStuck
		key += fmt.Sprint(x.Source)
	}
	l := c.ensureRetryQueue(key)
	l.targets, l.inLine = targets, inLine
	for _, id := range targets {
		if inLine {
			c.addToLine(l, c.ensureLine(id))
		} else {
			c.retryQueueByTarget[id] = l
		}
	}
	return l
}

// parkUnroutable parks a transfer until the metadata are newer than index.
func (c *Sender) parkUnroutable(x *Transfer, index uint64) {
	l := c.ensureRetryQueue(fmt.Sprint(x.Source))
	if l.size() == 0 || index < l.unroutableIndex {
		l.unroutableIndex = index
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
		l = &retryQueue{key: key, probeDelay: retryMin}
		c.retryQueues[key] = l
		c.scheduleProbe(l)
	}
	return l
}

func (l *retryQueue) size() int { return len(l.transfers) + l.nBundled }

func (c *Sender) setRetryQueue(x *Transfer, l *retryQueue) {
	if x.retryQueue != nil && x.retryQueue != l {
		c.releaseParked(x.retryQueue, 2) // its previous destination has accepted it
	}
	x.retryQueue = l
}

func (c *Sender) park(x *Transfer, l *retryQueue) {
	heap.Push(&l.transfers, x)
	c.countParked(x, 1)
	c.markBlocked(x)
}

func (c *Sender) countParked(x *Transfer, sign int) {
	if x.countedRefused { // RefusedOfGroupMax limits these
		return
	}
	c.nParked += sign
	if x.partlyDelivered {
		c.nParkedPartial += sign
	}
}

func (c *Sender) markBlocked(x *Transfer) {
	if !x.blocked && !x.removed {
		c.updateTransfer(x, func() { x.blocked, x.blockedAt = true, time.Since(c.startTime) })
		c.shard.Blocked(x)
	}
}

func (c *Sender) scheduleProbe(l *retryQueue) {
	wait := l.probeDelay
	if l.unroutableIndex != 0 {
		wait += time.Duration(l.size()) * time.Second / rerouteRate
	}
	c.after(wait, func() { c.probe(l) })
}

// probe resends some transfers of a retry queue, or deletes the queue if it is empty.
func (c *Sender) probe(l *retryQueue) {
	l.probeDelay = min(2*l.probeDelay, retryMax)
	switch {
	case l.size() == 0:
		delete(c.retryQueues, l.key)
		for _, id := range l.targets {
			if c.retryQueueByTarget[id] == l {
				delete(c.retryQueueByTarget, id)
			}
			if c.hasLine(id) {
				c.lines[id].retryQueues = slices.DeleteFunc(c.lines[id].retryQueues, func(rq *retryQueue) bool { return rq == l })
			}
		}
		return
	case l.inLine:
		c.dropOverdue(l)
	case l.unroutableIndex == 0:
		c.releaseOverdue(l)
		// Also try a second transfer, in case the first is too large for a byte limit.
		c.unpark(l, 1)
		if len(l.transfers) > 0 && l.probeDelay == retryMax {
			x := heap.Remove(&l.transfers, rand.IntN(len(l.transfers))).(*Transfer)
			c.countParked(x, -1)
			c.makePending(x)
		}
	case l.unroutableIndex != c.node.View().Index():
		c.unpark(l, len(l.transfers))
		c.releaseBundles(l, func(*Transfer) bool { return true })
	}
	c.scheduleProbe(l)
}

// releaseParked resends n more transfers after their destination has made progress.
func (c *Sender) releaseParked(l *retryQueue, n int) {
	if l.unroutableIndex == 0 && !l.inLine {
		l.probeDelay = retryMin
		c.unpark(l, n)
	}
}

func (c *Sender) unpark(l *retryQueue, n int) {
	for n > 0 && len(l.transfers) > 0 {
		x := c.popParked(l)
		if !x.removed {
			c.makePending(x)
			n--
		}
	}
	c.releaseBacklog(l, n)
}

// popParked removes the oldest parked transfer from a retry queue.
func (c *Sender) popParked(l *retryQueue) *Transfer {
	x := heap.Pop(&l.transfers).(*Transfer)
	c.countParked(x, -1)
	return x
}

func (c *Sender) makePending(x *Transfer) {
	c.pending.add(x)
	c.wake()
}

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
