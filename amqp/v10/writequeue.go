package v10

import (
	"warren/amqp/v10/wire"
	"warren/frontend"
	"warren/mq"
)

// backlogBytes is charged against frontend.UncreditedBytesMax for each ended link or session that may still
// have unsent deliveries. Each new consumer gets its own link credit, so without the charge a client that
// attaches and detaches repeatedly could queue unlimited output.
const backlogBytes = frontend.UncreditedBytesMax / 8

type itemKind uint8

const (
	itemFrame       itemKind = iota // an encoded frame
	itemDetach                      // an encoded frame that ends a link
	itemEnd                         // an encoded frame that ends a session
	itemFlow                        // a flow; the encoder adds the session's fields
	itemDisposition                 // a settled range of deliveries, with an outcome without fields
	itemDelivery                    // a message from the broker
	itemMessage                     // an encoded message, which is sent settled
	itemResume                      // the client has opened its incoming window
	itemSpool                       // see encoder.spoolWaiting
)

// item is an entry of the connection's WriteQueue.
type item struct {
	kind        itemKind
	role        wire.Role      // itemDisposition
	outcome     wire.StateKind // itemDisposition
	first, last uint32         // itemDisposition

	session         *session
	link            *link
	encoded         []byte
	flow            *wire.Flow // the link's fields, or nil
	delivery        mq.Delivery
	spooledBytes    int    // the size of delivery.Content while that is in a linkSpool
	tag             uint64 // for the deliverySender
	uncreditedBytes int    // charged against frontend.UncreditedBytesMax until the encoder takes the item
}

// memoryBytes returns the item's size in the node's memory budget. A spooled delivery counts as written.
func (it *item) memoryBytes() int64 {
	if it.spooledBytes > 0 {
		return 0
	}
	return int64(frontend.ItemBytes + len(it.encoded) + len(it.delivery.Content))
}

func (c *connection) queueLocked(it *item) bool {
	if it.kind != itemDelivery {
		it.uncreditedBytes += frontend.ItemBytes + len(it.encoded)
		c.out.AddUncredited(it.uncreditedBytes)
	}
	return c.out.AddLocked(it, len(it.delivery.Content), it.memoryBytes())
}

// queueLocked queues an item, unless the session has ended.
func (s *session) queueLocked(it *item) bool {
	it.session = s
	return !s.ended && s.conn.queueLocked(it)
}

// queueLocked queues an item, unless the link is detached.
func (l *link) queueLocked(it *item) bool {
	it.link = l
	return !l.detached && l.session.queueLocked(it)
}

func (s *session) queue(kind itemKind) {
	s.conn.out.Lock()
	defer s.conn.out.Unlock()
	s.queueLocked(&item{kind: kind})
}

func (c *connection) queueFrame(channel uint16, p wire.Performative) {
	c.out.Lock()
	defer c.out.Unlock()
	c.queueLocked(&item{kind: itemFrame, encoded: encodeFrame(channel, p)})
}

func encodeFrame(channel uint16, p wire.Performative) []byte {
	return wire.AppendFrame(nil, channel, p, nil)
}

func (c *connection) backlogBytesLocked() int {
	if c.out.QueuedBytesLocked() > 0 {
		return backlogBytes
	}
	return 0
}

// queueDeliveryLocked queues a message for a link whose handler is a deliverySender. It returns false if the
// link has ended.
func (l *link) queueDeliveryLocked(d *mq.Delivery, tag uint64) bool {
	return l.queueLocked(&item{kind: itemDelivery, delivery: *d, tag: tag})
}

// queueMessageLocked queues a settled message, and retains encoded.
func (l *link) queueMessageLocked(encoded []byte) {
	l.queueLocked(&item{kind: itemMessage, encoded: encoded})
}

// queueFlowLocked queues a flow with the link's fields of f.
func (l *link) queueFlowLocked(f wire.Flow) {
	f.Handle = wire.Some(l.handle)
	l.queueLocked(&item{kind: itemFlow, flow: &f})
}

// queueDispositionLocked settles a range of deliveries, in which the server has the given role. It extends the
// last queued disposition if it can.
func (s *session) queueDispositionLocked(role wire.Role, first, last uint32, state *wire.State) {
	c := s.conn
	if state.Transactional || state.Kind != 0 && state.Kind != wire.Accepted && state.Kind != wire.Released {
		d := wire.Disposition{Role: role, First: first, Last: last, Settled: true, State: *state}
		d.State.Error = c.fitError(state.Error)
		s.queueLocked(&item{kind: itemFrame, encoded: encodeFrame(s.number, &d)})
		return
	}
	if it := c.out.LastLocked(); it != nil && it.kind == itemDisposition && it.session == s &&
		it.role == role && it.outcome == state.Kind && it.last+1 == first && first != 0 { // clients mishandle a range that wraps
		it.last = last
		return
	}
	s.queueLocked(&item{kind: itemDisposition, role: role, outcome: state.Kind, first: first, last: last})
}
