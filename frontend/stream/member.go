package stream

import (
	"context"
	"maps"
	"slices"

	"warren/frontend"
	"warren/frontend/stream/wire"
	"warren/mq"
)

// member is a publisher or a subscription of a connection. It holds the state that both have in common.
type member struct {
	id         uint8
	streamName string
	access     mq.StreamAccess
	stream     mq.Stream
	ctx        context.Context // ends when the member is removed from its connection
	cancel     context.CancelFunc
}

// openMember opens a stream for a new member. The caller must add the member to its connection, or close it.
func (c *connection) openMember(ctx context.Context, id uint8, name string, access mq.StreamAccess) (member, error) {
	err := c.admitMember(ctx, access)
	if err != nil {
		return member{}, err
	}
	stream, err := c.session.OpenStream(ctx, name, access)
	if err != nil {
		return member{}, err
	}
	m := member{id: id, streamName: name, access: access, stream: stream}
	m.ctx, m.cancel = context.WithCancel(c.conn.Context())
	return m, nil
}

// admitMember returns an error if the node has no memory for a new member.
func (c *connection) admitMember(ctx context.Context, access mq.StreamAccess) error {
	if access == mq.StreamRead {
		return c.conn.AdmitConsumers(ctx, 1)
	}
	if !c.conn.Config.Budget.Backstop().Admit(ctx) {
		return mq.NoMemoryFor("publisher")
	}
	return nil
}

// firstRefusal chooses between the error of openMember and that of the request's fields, which may be nil.
// RabbitMQ checks the permission, then the fields, and then the stream.
func firstRefusal(openErr, fieldErr error) error {
	if fieldErr == nil || responseCode(openErr) == wire.AccessRefused {
		return openErr
	}
	return fieldErr
}

func (m *member) close() {
	m.cancel()
	m.stream.Close()
}

// endNotifier is an mq.Stream that needs no goroutine to wait for its Done channel. A connection can have 512 members.
type endNotifier interface {
	// AfterDone calls f on its own goroutine once Done is closed.
	AfterDone(f func())
}

// watchMember makes a member end when its stream is deleted.
func (c *connection) watchMember(m *member) {
	notifier, notifies := m.stream.(endNotifier)
	if notifies {
		notifier.AfterDone(func() { c.leaveStreamOf(m) })
		return
	}
	c.tasks.Go(func() {
		select {
		case <-m.ctx.Done():
		case <-m.stream.Done():
			c.leaveStreamOf(m)
		}
	})
}

// leaveStreamOf calls leaveStream for a member's stream, unless the member has ended.
func (c *connection) leaveStreamOf(m *member) {
	defer c.conn.Recover("member")
	c.mu.Lock()
	defer c.mu.Unlock()
	if m.ctx.Err() == nil {
		c.leaveStreamLocked(m.streamName)
	}
}

// leaveStream ends all of the connection's publishers and subscriptions of a stream, and notifies the client,
// which may create them again. The protocol has no frame with which the server could end just one of them.
func (c *connection) leaveStream(name string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.leaveStreamLocked(name)
}

func (c *connection) leaveStreamLocked(name string) {
	for id, s := range c.subscriptions {
		c.revokedSubscriptions[id] = s.streamName == name
	}
	if c.endMembersLocked(func(m *member) bool { return m.streamName == name }) {
		c.out.send(&wire.MetadataUpdate{Code: wire.StreamNotAvailable, Stream: name})
	}
}

// endMembers removes the matching members, and reports whether there were any. They send no further frames.
func (c *connection) endMembers(match func(*member) bool) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.endMembersLocked(match)
}

func (c *connection) endMembersLocked(match func(*member) bool) (found bool) {
	for id, p := range c.publishers {
		if match(&p.member) {
			p.end()
			c.tasks.Go(p.close)
			delete(c.publishers, id)
			found = true
		}
	}
	for id, s := range c.subscriptions {
		if match(&s.member) {
			s.cancel()
			delete(c.subscriptions, id)
			found = true
		}
	}
	return found
}

// recheckPermissions ends the members that the user may no longer use after a secret update.
func (c *connection) recheckPermissions() {
	ctx, cancel := c.requestContext()
	defer cancel()
	recheck := func(m *member) {
		if c.withStream(ctx, m.streamName, m.access, func(mq.Stream) error { return nil }) != nil {
			c.leaveStreamOf(m)
		}
	}
	for _, p := range c.listPublishers() {
		recheck(&p.member)
	}
	for _, s := range c.listSubscriptions() {
		recheck(&s.member)
	}
}

func (c *connection) listPublishers() []*publisher {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.publishers))
}

func (c *connection) listSubscriptions() []*subscription {
	c.mu.Lock()
	defer c.mu.Unlock()
	return slices.Collect(maps.Values(c.subscriptions))
}

// StreamClients implements frontend.StreamLister.
func (c *connection) StreamClients() (all []frontend.StreamClient) {
	for _, p := range c.listPublishers() {
		all = append(all, p.snapshot())
	}
	for _, s := range c.listSubscriptions() {
		all = append(all, s.snapshot())
	}
	return all
}
