package mqttsession

import (
	"cmp"
	"context"
	"encoding/binary"
	"fmt"
	"slices"

	"warren/broker/compacted"
	"warren/broker/compacted/retained"
	"warren/broker/route"
	"warren/mq"
	"warren/mq/mqtt"
)

const (
	// inboundBytesMax bounds the unreleased messages of a client that has more than one. The packet ids bound
	// their number.
	inboundBytesMax = 256 << 20
	// inboundKeyBytesMax bounds their keys, which repeat the client id and stay in the memory of every replica.
	inboundKeyBytesMax = 4 << 20
	// releasesMax is how many releases of a client may await their outcome.
	releasesMax = 1024
	// retainHeader is the header of the entry of a message that has the retain flag.
	retainHeader = "r"
)

// CapacityCheck decides whether a new QoS 2 message is refused because of the length limit of a queue.
type CapacityCheck interface {
	Refuses(ctx context.Context, p *mq.Publish) bool
}

// inbound is the owner's copy of the index of a session's unreleased QoS 2 messages.
type inbound struct {
	partition compacted.Name
	keyPrefix string
	// Only Store and Release use these.
	messages map[uint16]inboundMessage
	bytes    int

	slots    chan struct{} // holds a value for each release that awaits its outcome
	releases []*release    // guarded by Client.mu; a goroutine confirms them while there are any
}

type inboundMessage struct {
	bytes  int
	retain bool
}

// release is a PUBREL whose write is committed.
type release struct {
	confirm    mq.Confirmer
	tag        uint64
	outcome    mq.Outcome
	handedOver mq.Seq
}

// inboundKeyPrefix returns the start of the keys of a client's messages. A client id contains no NUL.
func inboundKeyPrefix(clientID string) string { return inboundPrefix + clientID + "\x00" }

func (in *inbound) key(packetID uint16) string {
	return in.keyPrefix + string(binary.BigEndian.AppendUint16(nil, packetID))
}

func (in *inbound) hasRoom(m inboundMessage) bool {
	return in.bytes == 0 || in.bytes+m.bytes <= inboundBytesMax && len(in.messages)*len(in.keyPrefix) < inboundKeyBytesMax
}

func (in *inbound) add(packetID uint16, m inboundMessage) {
	in.messages[packetID] = m
	in.bytes += m.bytes
}

// openInbound returns the client's messages, which it reads at the first call.
func (c *Client) openInbound(ctx context.Context) (*inbound, error) {
	c.mu.Lock()
	in, e, open := c.inbound, c.entry, !c.lost
	c.mu.Unlock()
	if !open {
		return nil, errLost
	}
	if in != nil {
		return in, nil
	}
	in = &inbound{partition: e.partition, keyPrefix: inboundKeyPrefix(e.clientID()), messages: map[uint16]inboundMessage{}, slots: make(chan struct{}, releasesMax)}
	if c.present {
		for stored, err := range c.manager.Store.Scan(ctx, e.partition, compacted.Query{Prefix: in.keyPrefix}) {
			if err != nil {
				return nil, err
			}
			in.add(binary.BigEndian.Uint16([]byte(stored.Key[len(in.keyPrefix):])), inboundMessage{stored.ContentBytes, stored.Header == retainHeader})
		}
	}
	c.mu.Lock()
	c.inbound = in
	c.mu.Unlock()
	return in, nil
}

// Store implements mqtt.Session.
func (c *Client) Store(ctx context.Context, packetID uint16, p *mq.Publish) error {
	m, confirm, tag := c.manager, p.Confirm, p.Tag
	in, err := c.openInbound(ctx)
	if err != nil {
		return err
	}
	message := inboundMessage{len(p.Content), mqtt.Decode(p.Content).Retain}
	_, repeated := in.messages[packetID]
	if !repeated && (!in.hasRoom(message) || c.Capacity != nil && c.Capacity.Refuses(ctx, p)) {
		confirm.Confirm(tag, mq.Refused)
		return nil
	}
	if err := m.awaitAlarms(ctx, in.partition, p.Waits); err != nil {
		return err
	}
	if !repeated {
		in.add(packetID, message)
	}
	w := compacted.Write{Action: compacted.Put, Key: in.key(packetID), Content: p.Content, Conditional: true}
	if message.retain {
		w.Header = retainHeader
	}
	return c.submitAsOwner(ctx, &w, func(o compacted.Outcome, err error) {
		confirm.Confirm(tag, c.outcomeOf(&o, err))
	})
}

// awaitAlarms waits until no alarm blocks messages for a partition. onBlocked may be nil.
func (m *Manager) awaitAlarms(ctx context.Context, partition compacted.Name, onBlocked func(reason string)) error {
	if !m.Alarms.MayBlock() {
		return nil
	}
	var targets []route.Target
	if q := m.Meta.View().CompactedQueue(partition.VHost, partition.Queue); q != nil {
		targets = []route.Target{{Group: q.Group}}

		// A session's messages are bounded, and have waited for the queues that they go to.
		if partition.Queue == retained.QueueName {
			targets[0].Queues = []mq.QueueID{q.ID}
		}
	}
	if onBlocked == nil {
		onBlocked = func(string) {}
	}
	return m.Alarms.AwaitAlarms(ctx, targets, onBlocked)
}

// submitAsOwner submits a write that has no effect if the connection has lost the record.
func (c *Client) submitAsOwner(ctx context.Context, w *compacted.Write, done func(compacted.Outcome, error)) error {
	if err := c.lockWrites(ctx); err != nil {
		return err
	}
	defer c.unlockWrites()
	c.mu.Lock()
	partition, open := c.entry.partition, !c.lost
	w.GuardKey, w.GuardVersion = c.entry.key, c.entry.version
	c.mu.Unlock()
	if !open { // a failed edit may have left the next owner's version
		return errLost
	}
	return c.manager.Store.Submit(ctx, partition, w, done)
}

// outcomeOf converts the result of a guarded write. After a failure, the client must ask again on a new connection.
func (c *Client) outcomeOf(o *compacted.Outcome, err error) mq.Outcome {
	switch {
	case err == nil && (o.Status == compacted.Applied || o.Status == compacted.Conflict):
		return mq.Confirmed
	case err == nil && o.Status == compacted.Fenced:
		c.end(mqtt.TakenOver)
	default:
		c.end(mqtt.Unavailable)
	}
	return mq.Rejected
}

// Release implements mqtt.Session.
func (c *Client) Release(ctx context.Context, packetID uint16, confirm mq.Confirmer, tag uint64) error {
	in, err := c.openInbound(ctx)
	if err != nil {
		return err
	}
	key, message := in.key(packetID), in.messages[packetID]
	if message.retain {
		if err := c.retainBeforeRelease(ctx, in, key); err != nil {
			return err
		}
	}
	select {
	case in.slots <- struct{}{}:
	case <-ctx.Done():
		return ctx.Err()
	}
	delete(in.messages, packetID)
	in.bytes -= message.bytes
	w := compacted.Write{Action: compacted.Delete, Key: key, HandOver: true}
	return c.submitAsOwner(ctx, &w, func(o compacted.Outcome, err error) {
		r := &release{confirm, tag, c.outcomeOf(&o, err), o.HandedOver}
		if r.outcome == mq.Confirmed && o.Previous.Version == 0 {
			r.outcome = mq.Gone
		}
		c.mu.Lock()
		defer c.mu.Unlock()
		if in.releases = append(in.releases, r); len(in.releases) == 1 {
			go c.confirmReleases(in, r)
		}
	})
}

// retainBeforeRelease retains a stored message. The client may not have waited for its PUBREC, so the message's
// version is read by a write, which follows that of Store and changes nothing.
func (c *Client) retainBeforeRelease(ctx context.Context, in *inbound, key string) error {
	versions := make(chan uint64, 1)
	w := compacted.Write{Action: compacted.Delete, Key: key, Conditional: true, IfVersion: unknownVersion}
	err := c.submitAsOwner(ctx, &w, func(o compacted.Outcome, err error) {
		if c.outcomeOf(&o, err) == mq.Confirmed {
			versions <- o.Previous.Version
		}
		close(versions)
	})
	if err != nil {
		return err
	}
	select {
	case version, ok := <-versions:
		if !ok {
			return errLost
		}
		return c.manager.retainInbound(ctx, in.partition, key, version)
	case <-ctx.Done():
		return ctx.Err()
	}
}

// confirmReleases confirms each release when its message has arrived. That slows a client down to the speed of the
// queues, and keeps its later messages of a lower QoS behind this one.
func (c *Client) confirmReleases(in *inbound, r *release) {
	for r != nil {
		if r.outcome == mq.Confirmed {
			ctx, cancel := context.WithTimeout(c.manager.ctx, attemptTimeout)
			_ = c.manager.Store.AwaitArrival(ctx, in.partition, r.handedOver) // it is committed, and arrives in any case
			cancel()
		}
		r.confirm.Confirm(r.tag, r.outcome)
		<-in.slots
		c.mu.Lock()
		if r, in.releases = nil, in.releases[1:]; len(in.releases) > 0 {
			r = in.releases[0]
		}
		c.mu.Unlock()
	}
}

// retainInbound retains one version of a stored message, unless it has been released.
func (m *Manager) retainInbound(ctx context.Context, partition compacted.Name, key string, version uint64) error {
	stored, err := m.Store.Get(ctx, partition, key)
	if err != nil || version == 0 || stored.Version != version {
		return err
	}
	return m.retainOnce(ctx, partition.VHost, stored.Content, fmt.Sprint(partition.Queue, " ", version))
}

// releaseAll publishes the messages of a session that has ended, in the order of their arrival. Their PUBREC has
// told the client that the broker is responsible for them.
func (m *Manager) releaseAll(ctx context.Context, e *entry) error {
	var messages []compacted.Entry
	for stored, err := range m.Store.Scan(ctx, e.partition, compacted.Query{Prefix: inboundKeyPrefix(e.clientID())}) {
		if err != nil {
			return err
		}
		messages = append(messages, stored)
	}
	if len(messages) == 0 {
		return nil
	}
	// The messages are this session's only if the record has not changed since before they were listed.
	if err := m.save(ctx, e); err != nil {
		return err
	}
	slices.SortFunc(messages, func(a, b compacted.Entry) int { return cmp.Compare(a.Version, b.Version) })
	for _, stored := range messages {
		if stored.Header == retainHeader {
			if err := m.retainInbound(ctx, e.partition, stored.Key, stored.Version); err != nil {
				return err
			}
		}
		w := compacted.Write{Action: compacted.Delete, Key: stored.Key, HandOver: true, Conditional: true, IfVersion: stored.Version}
		if _, err := m.Store.Write(ctx, e.partition, &w); err != nil {
			return err
		}
	}
	return nil
}
