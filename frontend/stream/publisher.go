package stream

import (
	"context"
	"slices"
	"sync"
	"time"

	"warren/frontend"
	"warren/frontend/stream/wire"
	"warren/mq"
)

// publisher is a declared publisher. It implements mq.Confirmer.
//
// If the outcome of an entry is unknown, the client gets neither a confirm nor an error for that entry.
// Instead the publisher is ended, as it is in RabbitMQ after a leader change, and the client resends its
// unconfirmed entries. The publisher appends nothing after the failure, because storing a higher ID would
// make the resent entries look like duplicates.
type publisher struct {
	member
	connection   *connection
	reference    string
	failure      sync.Once
	pendingEmpty chan struct{} // signalled when pendingConfirms becomes empty

	mu                                         sync.Mutex
	pendingConfirms                            map[uint64]pendingConfirm // by tag
	lastTag, confirmedTag                      uint64
	stopped                                    bool // it has failed or ended
	publishedCount, confirmedCount, errorCount uint64
}

// pendingConfirm is the encoded confirm of one Append.
type pendingConfirm struct {
	frame      []byte
	entryCount int
}

// fencer is implemented by a replicated mq.Stream. When a publisher is declared, entries of an earlier
// publisher with the same reference (publisher name) may still be in flight on another connection or node.
type fencer interface {
	// Fence makes the stream refuse the earlier publisher's entries. If they were stored, the new publisher's
	// entries would be dropped as duplicates.
	Fence(ctx context.Context, reference string) error
}

func (c *connection) declarePublisher(ctx context.Context, m *wire.DeclarePublisher) error {
	member, err := c.openMember(ctx, m.Publisher, m.Stream, mq.StreamWrite)
	if err != nil {
		return firstRefusal(err, c.checkPublisher(m))
	}
	err = c.checkPublisher(m)
	if f, ok := member.stream.(fencer); ok && err == nil && m.Reference != "" {
		if err = f.Fence(ctx, m.Reference); err == nil {
			err = c.checkSequenceUnchanged(ctx, member.stream, sequenceKey{m.Stream, m.Reference})
		}
	}
	if err != nil {
		member.close()
		return err
	}
	p := &publisher{member: member, connection: c, reference: m.Reference, pendingEmpty: newSignal(), pendingConfirms: map[uint64]pendingConfirm{}}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.publishers[p.id] = p
	c.out.send(wire.ResponseTo(m, wire.OK))
	c.watchMember(&p.member)
	return errResponded
}

func (c *connection) checkPublisher(m *wire.DeclarePublisher) error {
	conflicts := func(p *publisher) bool {
		return p.id == m.Publisher || p.reference != "" && p.reference == m.Reference && p.streamName == m.Stream
	}
	if slices.ContainsFunc(c.listPublishers(), conflicts) {
		return wire.Errorf(wire.PreconditionFailed, "the connection has a publisher with this ID or reference")
	}
	return checkReference(m.Reference)
}

func (c *connection) deletePublisher(m *wire.DeletePublisher) error {
	p := c.findPublisher(m.Publisher)
	if p == nil {
		return wire.Errorf(wire.PublisherDoesNotExist, "no publisher %d", m.Publisher)
	}
	c.awaitConfirms(p)
	c.endMembers(func(m *member) bool { return m == &p.member })
	return nil
}

// findPublisher returns nil for an unknown ID.
func (c *connection) findPublisher(id uint8) *publisher {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.publishers[id]
}

// awaitConfirms waits, for up to CloseTimeout, until the given publishers have no unconfirmed entries.
func (c *connection) awaitConfirms(publishers ...*publisher) {
	c.session.Flush()
	timeout := time.NewTimer(c.conn.Config.CloseTimeout)
	defer timeout.Stop()
	for _, p := range publishers {
		for p.unconfirmedCount() > 0 {
			select {
			case <-p.pendingEmpty:
			case <-timeout.C:
				return
			}
		}
	}
}

// expectConfirm registers the confirm of an Append. It returns false if the publisher has stopped.
func (p *publisher) expectConfirm(ids []uint64) (tag uint64, ok bool) {
	const headBytes = 13
	frame := wire.Append(p.connection.out.buffers.Get(headBytes+8*len(ids)), &wire.PublishConfirm{Publisher: p.id, IDs: ids})
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.stopped {
		return 0, false
	}
	p.lastTag++
	p.pendingConfirms[p.lastTag] = pendingConfirm{frame, len(ids)}
	p.publishedCount += uint64(len(ids))
	return p.lastTag, true
}

// Confirm implements mq.Confirmer.
func (p *publisher) Confirm(tag uint64, o mq.Outcome) {
	p.finishAppend(tag, o == mq.Confirmed)
	if o != mq.Confirmed {
		p.failure.Do(func() { go p.connection.leaveStreamOf(&p.member) }) // a Confirmer must not block
	}
}

// finishAppend sends the confirm of an Append, or stops the publisher.
func (p *publisher) finishAppend(tag uint64, confirmed bool) {
	p.mu.Lock()
	defer p.mu.Unlock()
	confirm, ok := p.pendingConfirms[tag]
	if !ok {
		return
	}
	c := p.connection
	if c.channel.CountConfirms(confirmed, confirm.entryCount); confirmed {
		c.out.sendEncoded(confirm.frame)
		p.confirmedCount, p.confirmedTag = p.confirmedCount+uint64(confirm.entryCount), max(p.confirmedTag, tag)
	} else {
		p.stopped = true
		p.errorCount += uint64(confirm.entryCount)
	}
	c.out.buffers.Put(confirm.frame)
	if delete(p.pendingConfirms, tag); len(p.pendingConfirms) == 0 {
		signal(p.pendingEmpty)
	}
}

// countRefused counts entries that were not appended.
func (p *publisher) countRefused(n int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	p.publishedCount, p.errorCount = p.publishedCount+uint64(n), p.errorCount+uint64(n)
	p.connection.channel.CountConfirms(false, n)
}

// end stops the publisher and discards its outstanding confirms, which the client would otherwise attribute
// to a later publisher with the same ID.
func (p *publisher) end() {
	p.cancel()
	p.mu.Lock()
	defer p.mu.Unlock()
	p.stopped, p.pendingConfirms = true, nil
	signal(p.pendingEmpty)
}

func (p *publisher) unconfirmedCount() (entries int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, confirm := range p.pendingConfirms {
		entries += confirm.entryCount
	}
	return entries
}

// lastTags returns the tags of the last Append, and of the last one that is confirmed.
func (p *publisher) lastTags() (last, confirmed uint64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.lastTag, p.confirmedTag
}

func (p *publisher) snapshot() frontend.StreamClient {
	p.mu.Lock()
	defer p.mu.Unlock()
	return frontend.StreamClient{
		Publisher: true, ID: p.id, Stream: p.streamName, Reference: p.reference, Published: p.publishedCount, Confirmed: p.confirmedCount, Errored: p.errorCount,
	}
}
