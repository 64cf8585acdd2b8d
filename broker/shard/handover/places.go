package handover

import (
	"cmp"
	"math"
	"time"

	"warren/broker/peer"
	"warren/mq"
)

// This file asks full queues for places, and gives them to the transfers of their lines.

func (c *Sender) markChanged(l *line) {
	c.changedLines[l] = struct{}{}
	c.signal()
}

// reportLines sends the Waits of the lines that have changed, and ends the empty ones.
func (c *Sender) reportLines() {
	for l := range c.changedLines {
		c.reportLine(l)
	}
}

func (c *Sender) reportLine(l *line) {
	delete(c.changedLines, l)
	w, q := &l.wait, c.node.View().QueueByID(l.queue)
	if q == nil { // the queue is deleted, so its transfers are routed again
		l.nOffered = releasedMax
	} else if !c.hasLeader(q.Group) {
		l.leaderlessAt = time.Now()
	}
	if w.Round != 0 || q == nil && !l.isSending() {
		c.release(l)
	}
	limit := l.limit()
	next, _ := c.nextInLine(l, limit)
	if next != nil && !l.isSending() {
		if w.Round == 0 {
			c.lastRound++
			w.Round, l.nOffered, l.nReleased = c.lastRound, 0, 0
		}
		w.Since, w.FirstBytes, l.askedAt = c.startTime.Add(next.blockedAt), c.firstBodyBytes(next), time.Now()
	}
	waiting := l.countWaiting(limit)
	ends := waiting+len(l.active) == 0
	w.Queue, w.Source, w.Group, w.Term = l.queue, c.state.Source(), c.group, c.term
	w.Messages, w.Since = int64(min(max(1, waiting+l.nReleased), math.MaxInt32)), cmp.Or(w.Since, l.askedAt)
	if waiting == 0 && !l.isSending() || time.Since(l.askedAt) > placesKeptFor {
		w.Messages, w.Round, l.nOffered = 0, 0, 0
	}
	if q != nil {
		c.transit.Peers.SendWait(q.Group, *w)
	}
	if ends {
		c.transit.Peers.ForgetWait(l.queue, c.group)
		delete(c.lines, l.queue)
	}
}

func (c *Sender) hasLeader(g mq.GroupID) bool {
	_, known := c.transit.Peers.Leader(g)
	return known
}

// UsePlaces handles a queue's answer to a request for places.
func (c *Sender) UsePlaces(p peer.Places) {
	switch l := c.lines[p.Queue]; {
	case l == nil || l.wait.Round != p.Round:
	case p.Count == 0:
		l.fullAt = time.Now()
	case l.nOffered == 0:
		l.nOffered = min(p.Count, releasedMax)
		if int64(l.nOffered) >= min(l.wait.Messages, releasedMax) {
			l.fullAt = time.Time{}
		}
		c.markChanged(l)
	}
}

// mayHavePlaces returns false if a queue has recently answered that it has no place for its line.
func (c *Sender) mayHavePlaces(id mq.QueueID) bool {
	return !c.hasLine(id) || time.Since(c.lines[id].fullAt) > 3*peer.WaitRenewInterval
}

// release gives the offered places to the oldest transfers of a line. They pass the pending transfers of their
// sources, which are newer.
func (c *Sender) release(l *line) {
	var sources []mq.QueueID
	released := map[mq.QueueID][]*Transfer{}
	for limit := l.limit(); l.nOffered > 0; {
		x, rq := c.nextInLine(l, limit)
		if x == nil {
			break
		}
		if x.isBundle() {
			x = c.popBacklog(rq)
		} else {
			c.popParked(rq)
		}
		if x == nil {
			continue
		}
		l.usePlace(x)
		c.activateFor(x, rq.targets)
		if released[x.Source] == nil {
			sources = append(sources, x.Source)
		}
		x.retryQueue, released[x.Source] = rq, append(released[x.Source], x)
	}
	for _, id := range sources {
		c.pending.addFirst(id, released[id])
		c.wake()
	}
}

// watchLines periodically repeats the Waits.
func (c *Sender) watchLines() {
	if c.lineTimerRunning || len(c.lines) == 0 {
		return
	}
	c.lineTimerRunning = true
	c.after(peer.WaitRenewInterval, func() {
		for _, l := range c.lines {
			c.reportLine(l)
		}
		c.lineTimerRunning = false
		c.watchLines()
	})
}
