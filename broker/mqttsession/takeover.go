package mqttsession

import (
	"context"
	"time"

	"warren/broker/peer"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq/mqtt"
)

const (
	// closeWait is how long a connection may take to close before its node releases the record without it.
	closeWait = time.Second
	// ownerWait is how long the owner's node may take to release the record before another node takes it.
	ownerWait = 2 * time.Second

	// Two devices with one client id take it from each other endlessly. After fightTakeovers takeovers, each within
	// fightInterval of the last, an owner keeps the client id for fightHold. One device that retries in a burst
	// stays below that number.
	fightTakeovers = 32
	fightInterval  = 2 * time.Second
	fightHold      = time.Second
)

// evict loads the session of a client id into e, and disconnects its client. It returns the number of takeovers in
// quick succession, including this one.
//
// The owner's node releases the record if it can, because only it knows of a DISCONNECT that has just discarded
// the will or changed the expiry.
func (m *Manager) evict(ctx context.Context, e *entry, reason mqtt.End) (takeovers uint8, err error) {
	if err := m.load(ctx, e); err != nil {
		return 0, err
	}
	return m.evictLoaded(ctx, e, reason)
}

// evictLoaded is evict for an entry that has been loaded.
func (m *Manager) evictLoaded(ctx context.Context, e *entry, reason mqtt.End) (takeovers uint8, err error) {
	if e.online && !hasEnded(m.Meta.View(), e.owner.incarnation) {
		owner, age := e.owner, time.Duration(m.Clock.LatestMs()-e.sinceMs)*time.Millisecond
		if reason == mqtt.TakenOver && e.takeovers >= fightTakeovers && age < fightHold {
			if err := sleep(ctx, min(fightHold-age, fightHold)); err != nil {
				return 0, err
			}
		}
		if wasOpen := m.askToClose(ctx, owner, reason); wasOpen && age < fightInterval {
			takeovers = min(e.takeovers+1, fightTakeovers)
		}
		if err := m.load(ctx, e); err != nil {
			return takeovers, err
		}
		if e.online && e.owner != owner {
			return takeovers, errConflict
		}
		if e.editing { // its change could reach the next owner's queue
			if err := sleep(ctx, retryInterval); err != nil {
				return takeovers, err
			}
			return takeovers, errConflict
		}
	}
	e.disconnect(m.Clock.LatestMs())
	return takeovers, m.reconcile(ctx, e)
}

// reconcile adjusts an offline session to the queues that it has. A queue without a record is a session that was
// imported from RabbitMQ's definitions. A session whose queue was deleted has lost its subscriptions, and ends.
func (m *Manager) reconcile(ctx context.Context, e *entry) error {
	current, err := m.Meta.Leased(ctx)
	if err != nil {
		return err
	}
	switch hasQueue := len(sessionQueues(current, e)) > 0; {
	case hasQueue && !e.exists:
		e.exists, e.record = true, record{persistent: true, hasQueue: true, expiry: mqtt.Forever}
	case hasQueue:
		e.persistent = true
	case e.hasQueue:
		e.expiry = 0
	}
	return nil
}

// askToClose asks the node of a connection to close it and release its record. It reports whether the connection
// was open. The node may be unreachable.
func (m *Manager) askToClose(ctx context.Context, id connectionID, reason mqtt.End) (wasOpen bool) {
	node, live := m.Meta.View().IncarnationNode(id.incarnation)
	if !live {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, ownerWait)
	defer cancel()
	wasOpen, _ = closeCall.Send(ctx, m.Peers.ToNode(node), closeRequest{reason, id})
	return wasOpen
}

// closeCall closes a connection and releases its session, and reports whether it was open.
var closeCall = remote.New(peer.KindMQTTClose, (*closeRequest).layout, fields.Bool)

type closeRequest struct {
	reason mqtt.End
	id     connectionID
}

func (r *closeRequest) layout(c *fields.Codec) {
	c.Byte(&r.reason)
	r.id.layout(c)
}

// Register adds the handler of takeovers.
func (m *Manager) Register(t *peer.Handlers) { t.Add(closeCall, m.serveClose) }

func (m *Manager) serveClose(request peer.Request, r closeRequest) {
	c := m.findClient(r.id)
	if c == nil {
		request.OK(closeCall, false)
		return
	}
	go func() { // ends within ownerWait
		wasOpen := c.notify(r.reason)
		if !c.awaitRelease(closeWait) {
			c.Close(mqtt.Disconnect{})
			c.awaitRelease(ownerWait - closeWait)
		}
		request.OK(closeCall, wasOpen)
	}()
}
