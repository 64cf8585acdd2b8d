package handover

import (
	"slices"
	"time"

	"warren/broker/route"
	"warren/mq"
)

// Letters for a group without a leader wait in this node's outbox, which keeps their order. So
// that they do not use up the room of all other letters, they stop counting as in flight and
// have a larger bound of their own. Letters without a ticket keep counting: see Courier.room.

const (
	// stallAfter is how long a letter is unanswered before it is stalled: longer than a failover takes.
	stallAfter = 3 * time.Second
	stallLook  = time.Second
	// stalledMax and stalledBytesMax bound the stalled letters of one group.
	stalledMax      = 1 << 16
	stalledBytesMax = 64 << 20
)

// stalls are the letters that wait for a group that does not answer.
type stalls struct {
	letters map[uint64]stalled // by tag
	groups  map[mq.GroupID]int // how many targets of the overdue ones are in each
	bytes   int
	watched bool // a timer looks for more
}

type stalled struct {
	letter *Letter
	bytes  int
	// overdue: it was unanswered for stallAfter. Others are stalled because they follow such a
	// letter, and say nothing about their group: under steady load one is always unanswered.
	overdue bool
}

// awaits reports whether a letter has a target in a group that overdue letters wait for.
func (s *stalls) awaits(x *Letter) bool {
	return len(s.groups) > 0 && slices.ContainsFunc(x.parcel.Targets, func(t route.Target) bool { return s.groups[t.Group] > 0 })
}

func (s *stalls) remove(tag uint64) {
	x, ok := s.letters[tag]
	if !ok {
		return
	}
	delete(s.letters, tag)
	s.count(x, -1)
}

func (s *stalls) count(x stalled, sign int) {
	s.bytes += sign * x.bytes
	if !x.overdue {
		return
	}
	for _, t := range x.letter.parcel.Targets {
		if s.groups[t.Group] += sign; s.groups[t.Group] == 0 {
			delete(s.groups, t.Group)
		}
	}
}

// stall takes a letter that is sent out of those in flight, if the bounds allow it.
func (c *Courier) stall(x *Letter, overdue bool) {
	s := &c.stalls
	if !x.Recorded || len(s.letters) >= stalledMax || s.bytes >= stalledBytesMax {
		return
	}
	delete(c.flying, x.tag)
	s.letters[x.tag] = stalled{x, len(x.Content), overdue}
	s.count(s.letters[x.tag], 1)
	c.bytes, x.Content = c.bytes-len(x.Content), nil
	c.block(x)
	c.wake()
}

// watch looks for letters to stall, as long as any is in flight.
func (c *Courier) watch() {
	if c.stalls.watched || len(c.flying) == 0 {
		return
	}
	c.stalls.watched = true
	c.after(stallLook, func() {
		for _, x := range c.flying {
			if !x.sent.IsZero() && time.Since(x.sent) >= stallAfter {
				c.stall(x, true)
			}
		}
		c.stalls.watched = false
		c.watch()
		c.shard.Flush()
	})
}
