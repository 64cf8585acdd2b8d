package frontend

import (
	"cmp"
	"context"
	"net"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/budget"
	"warren/internal/descriptors"
	"warren/internal/socket"
	"warren/mq"
)

// A node that is short of memory or descriptors needs consumers, but it can tell them from other clients only after it
// has admitted them. It therefore keeps a few places for provisional connections. When these are taken, a new client
// replaces those that do not consume. No other connection is ever closed to make space.

const (
	memoryPlacesMax = 64
	// provisionalObjectsMax is the number of channels, and of consumers, that a provisional connection may have while
	// memory is exhausted.
	provisionalObjectsMax = 8
	// provisionalGrace is the least time that a client has to start consuming, unless it is a blocked publisher.
	provisionalGrace = 2 * time.Second
	// promotionInterval is how often a provisional connection becomes a regular one while memory is not exhausted.
	promotionInterval = 100 * time.Millisecond
	// crowdedTimeMax is how long that rate may keep new clients waiting before they replace blocked publishers. A consumer
	// could be behind thousands of those.
	crowdedTimeMax = 5 * time.Second
	// Up to 1/replacedDivisor of the connections close at a time, so that a crowd does not wait for each in turn.
	replacedDivisor    = 4
	placeCheckInterval = 10 * time.Millisecond
)

var errReplaced = mq.Errorf(mq.ConnectionForced, "the node is out of memory or file descriptors, and keeps its last connections for consumers; "+
	"use another node, or try again later")

// places are those of one resource. The zero value has none taken.
type places struct {
	mu         sync.Mutex
	taken      []*place // the oldest first
	promotedAt time.Time
	crowdedAt  time.Time // when a client first found no place; zero once half of them are free
}

// place is held by one provisional connection.
type place struct {
	socket             net.Conn
	takenAt            time.Time
	conn               atomic.Pointer[Conn] // nil until the client's address is known, and after the end
	replaced, promoted atomic.Bool
}

func (s *Server) backstop() *budget.Backstop { return s.config.Load().Budget.Backstop() }

func isMemoryShort(b *budget.Backstop) bool { return b.Engaged() || b.Exhausted() }

// awaitEntry decides about a connection that was just accepted, and returns its place if it is provisional. Further
// clients wait in the kernel's queue meanwhile.
func (s *Server) awaitEntry(ctx context.Context, nc net.Conn) (p *place, admitted bool) {
	if descriptors.InReserve(nc) {
		p = s.awaitDescriptorPlace(ctx, nc)
		return p, p != nil
	}
	s.backstop().CountAddition(connectionBytes)
	return s.awaitMemoryPlace(ctx, nc), true
}

// awaitDescriptorPlace returns nil if no place is free or about to be.
func (s *Server) awaitDescriptorPlace(ctx context.Context, nc net.Conn) *place {
	if descriptors.RefusesProvisional(nc) {
		return nil
	}
	for {
		p := s.descriptorPlaces.take(nc, descriptors.Current().ProvisionalConnections())
		if p != nil {
			return p
		}
		// During an alarm, a new connection may be about to turn out as a blocked publisher.
		mayFree := s.makeSpace(&s.descriptorPlaces, true) || s.alarm.Load() != nil && s.descriptorPlaces.hasNew()
		if !mayFree || !pauseEntry(ctx) {
			return nil
		}
	}
}

// awaitMemoryPlace returns nil if the connection needs no place, or ctx has ended.
func (s *Server) awaitMemoryPlace(ctx context.Context, nc net.Conn) *place {
	for b := s.backstop(); isMemoryShort(b); {
		if !b.Exhausted() {
			s.memoryPlaces.promoteOldest()
		}
		p := s.memoryPlaces.take(nc, memoryPlacesMax)
		if p != nil {
			return p
		}
		if b.Exhausted() || s.memoryPlaces.staysCrowded() {
			s.makeSpace(&s.memoryPlaces, b.Exhausted())
		}
		if !pauseEntry(ctx) {
			break
		}
	}
	return nil
}

func pauseEntry(ctx context.Context) bool {
	select {
	case <-time.After(placeCheckInterval):
		return true
	case <-ctx.Done():
		return false
	}
}

// take returns nil if limit places are taken.
func (ps *places) take(nc net.Conn, limit int) *place {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(ps.taken) >= limit {
		ps.crowdedAt = cmp.Or(ps.crowdedAt, time.Now())
		return nil
	}
	if len(ps.taken) < limit/2 {
		ps.crowdedAt = time.Time{}
	}
	p := &place{socket: rawSocket(nc), takenAt: time.Now()}
	ps.taken = append(ps.taken, p)
	return p
}

func (ps *places) hasNew() bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return slices.ContainsFunc(ps.taken, (*place).isNew)
}

func (ps *places) staysCrowded() bool {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	return !ps.crowdedAt.IsZero() && time.Since(ps.crowdedAt) >= crowdedTimeMax
}

// leavePlace frees the place of a connection that has ended. p may be nil.
func (s *Server) leavePlace(p *place) {
	if p != nil {
		p.conn.Store(nil)
		s.memoryPlaces.remove(p)
		s.descriptorPlaces.remove(p)
	}
}

func (ps *places) remove(p *place) {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	ps.taken = slices.DeleteFunc(ps.taken, func(other *place) bool { return other == p })
}

// promoteOldest frees a place whose client has had the time to start its consumers, once in each promotionInterval.
func (ps *places) promoteOldest() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	if len(ps.taken) == 0 || ps.taken[0].isNew() || time.Since(ps.promotedAt) < promotionInterval {
		return
	}
	ps.taken[0].promoted.Store(true)
	ps.taken, ps.promotedAt = slices.Delete(ps.taken, 0, 1), time.Now()
}

func (ps *places) promoteAll() {
	ps.mu.Lock()
	defer ps.mu.Unlock()
	for _, p := range ps.taken {
		p.promoted.Store(true)
	}
	ps.taken = nil
}

// makeSpace starts to close connections that may be replaced, and reports whether any is closing. Unless the resource is
// exhausted, only blocked publishers may.
func (s *Server) makeSpace(ps *places, exhausted bool) bool {
	ps.mu.Lock()
	taken := slices.Clone(ps.taken)
	ps.mu.Unlock()

	var staying, keeping []*place
	for _, p := range taken {
		switch {
		case p.keepsMessages():
			keeping = append(keeping, p)
		case !p.replaced.Load():
			staying = append(staying, p)
		}
	}

	closing, closingMax := len(taken)-len(staying)-len(keeping), max(len(taken)/replacedDivisor, 1)
	for _, p := range replaceable(staying, len(taken)/2, exhausted) {
		if closing < closingMax {
			closing++
			s.replace(p)
		}
	}

	// The last resort loses messages. Without it, clients that have gone could keep out the consumers that would end
	// their alarm.
	if closing == 0 && exhausted && len(keeping) > len(taken)/2 {
		s.evict(keeping[len(keeping)-1])
		return true
	}
	return closing > 0
}

// replaceable returns the places that a new client may take, the best first. A client that has received a message keeps
// its place. So do idleConsumersMax consumers that have not; more would let a leak of consumers take all places.
func replaceable(taken []*place, idleConsumersMax int, exhausted bool) []*place {
	var blocked, others, idleConsumers []*place
	for _, p := range taken {
		c := p.conn.Load()
		consumers, hasReceived := c.consumption()
		isBlocked := c != nil && c.blocked.Load()
		switch {
		case hasReceived:
		case isBlocked && consumers == 0:
			blocked = append(blocked, p)
		case p.isNew() || !exhausted:
		case consumers == 0:
			others = append(others, p)
		default:
			idleConsumers = append(idleConsumers, p)
		}
	}
	surplus := max(len(idleConsumers)-idleConsumersMax, 0)
	return slices.Concat(blocked, others, idleConsumers[:surplus])
}

func (p *place) isNew() bool { return time.Since(p.takenAt) < provisionalGrace }

// keepsMessages reports whether messages wait with the connection of a client that has gone.
func (p *place) keepsMessages() bool {
	c := p.conn.Load()
	return c != nil && c.keepsMessages() && c.departure.detected.Load()
}

// evict ends a connection with the messages that it keeps.
func (s *Server) evict(p *place) {
	s.replace(p)
	if c := p.conn.Load(); c != nil {
		c.cancel()
	}
}

// replace ends a connection as if its client had gone, so that the messages that have arrived are kept. The reader
// sends errReplaced at the end of that input.
func (s *Server) replace(p *place) {
	if p.replaced.Swap(true) {
		return
	}
	s.replacedConnections.Add(1)
	c := p.conn.Load()
	if c == nil {
		p.socket.Close()
		return
	}
	socket.EndInput(p.socket)
	c.markDeparted()
	s.closeReplacedLater(p, c.Config.CloseTimeout)
}

// closeReplacedLater closes a connection whose reader does not reach the end of its input, as soon as it keeps no message.
func (s *Server) closeReplacedLater(p *place, delay time.Duration) {
	time.AfterFunc(delay, func() {
		c := p.conn.Load()
		switch {
		case c == nil: // it has ended
		case c.keepsMessages():
			s.closeReplacedLater(p, delay)
		default:
			c.forceClose(errReplaced)
		}
	})
}

// ReplacedConnections returns how many provisional connections were closed for new clients.
func (s *Server) ReplacedConnections() uint64 { return s.replacedConnections.Load() }

func (c *Conn) isProvisional() bool { return c.place != nil && !c.place.promoted.Load() }

func (c *Conn) isReplaced() bool { return c.place != nil && c.place.replaced.Load() }

// isConsumer reports whether a connection may hold deliveries, or get some.
func (c *Conn) isConsumer() bool {
	consumers, hasReceived := c.consumption()
	return consumers > 0 || hasReceived
}

// consumption returns the number of a connection's consumers, and whether it has received a message. c may be nil.
func (c *Conn) consumption() (consumers int, hasReceived bool) {
	if c == nil {
		return 0, false
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	total := c.closedChannelStats
	for _, ch := range c.channels {
		consumers += len(ch.consumers)
		total.Add(new(ch.stats()))
	}
	return consumers, total.Deliver+total.DeliverNoAck+total.Get+total.GetNoAck > 0
}

// The approximate memory of new objects, for budget.Backstop.CountAddition.
const connectionBytes, channelBytes = 64 << 10, 2 << 10

// hasMemoryForChannel does not wait, which would stop the acknowledgements of other channels. The first channel is a part
// of its connection.
func (c *Conn) hasMemoryForChannel() bool {
	b := c.Config.Budget.Backstop()
	b.CountAddition(channelBytes)
	switch {
	case !b.Exhausted():
		return true
	case c.isProvisional():
		return c.ChannelCount() < provisionalObjectsMax
	}
	return c.ChannelCount() == 0
}

// AdmitConsumers returns an error if the node has no memory for that many new consumers. It may wait for some seconds.
func (c *Conn) AdmitConsumers(ctx context.Context, count int) error {
	if c.isProvisional() {
		existing, _ := c.consumption()
		if existing+count <= provisionalObjectsMax {
			return nil
		}
	}
	if count > 0 && !c.Config.Budget.Backstop().Admit(ctx) {
		return mq.NoMemoryFor("consumer")
	}
	return nil
}
