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
	groups  map[mq.GroupID]int // how many of their targets are in each
	bytes   int
	watched bool // a timer looks for more
}

type stalled struct {
	letter *Letter
	bytes  int
}

// awaits reports whether a letter has a target in a group that stalled letters wait for.
func (s *stalls) awaits(x *Letter) bool {
	return len(s.groups) > 0 && slices.ContainsFunc(x.parcel.Targets, func(t route.Target) bool { return s.groups[t.Group] > 0 })
}

func (s *stalls) remove(tag uint64) {
	x, ok := s.letters[tag]
	if !ok {
		return
	}
	delete(s.letters, tag)
	s.bytes -= x.bytes
	for _, t := range x.letter.parcel.Targets {
		if s.groups[t.Group]--; s.groups[t.Group] == 0 {
			delete(s.groups, t.Group)
		}
	}
}

// stall takes a letter that is sent out of those in flight, if the bounds allow it.
func (c *Courier) stall(x *Letter) {
	s := &c.stalls
	if !x.Recorded || len(s.letters) >= stalledMax || s.bytes >= stalledBytesMax {
		return
	}
	delete(c.flying, x.tag)
	s.letters[x.tag] = stalled{x, len(x.Content)}
	c.bytes, s.bytes, x.Content = c.bytes-len(x.Content), s.bytes+len(x.Content), nil
	for _, t := range x.parcel.Targets {
		s.groups[t.Group]++
	}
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
				c.stall(x)
			}
		}
		c.stalls.watched = false
		c.watch()
		c.shard.Flush()
	})
}
