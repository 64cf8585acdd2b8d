package mqtt

import (
	"math"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	core "warren/mq/mqtt"
)

// writeQueue orders all packets for the client. frontend.UncreditedBytesMax bounds the responses, including those
// that wait for the broker, and the subscriber bounds the messages. It is safe for concurrent use.
type writeQueue struct {
	*frontend.WriteQueue[item]
	c       *connection
	version wire.Version
	// The client's CONNECT sets these.
	packetBytesMax int
	topicAliasMax  uint16
	explainsErrors bool // acknowledgements may have a Reason String

	// The queue's lock guards these.
	acks ackQueue
}

// newWriteQueue returns the queue for the client that has sent p, which is nil if it was invalid.
func newWriteQueue(c *connection, p *wire.Connect) *writeQueue {
	var properties wire.Properties
	if p != nil {
		properties = p.Properties
	}
	return &writeQueue{
		WriteQueue: frontend.NewWriteQueue[item](c.conn, &c.protocol.itemPool), c: c, version: c.version,
		packetBytesMax: int(min(intOr(properties, wire.MaximumPacketSize, math.MaxUint32), wire.PacketBytesMax)),
		topicAliasMax:  uint16(min(intOr(properties, wire.TopicAliasMaximum, 0), uint32(c.config.TopicAliasMax))),
		explainsErrors: c.version == wire.V5 && intOr(properties, wire.RequestProblemInformation, 1) == 1,
	}
}

// outgoing is a PUBLISH to the client.
type outgoing struct {
	message         *core.Message // read-only, and shared among clients
	bytes           int           // the message's size in the memory budget
	subscriptionIDs []uint32
	source          deliverySource
	id              uint16
	qos             uint8
	dup, retain     bool
}

// item is a message, an acknowledgement of outgoing.id, or an encoded packet.
type item struct {
	outgoing
	packet    []byte
	ackKind   wire.Type
	ackReason wire.Reason
}

// memoryBytes returns the item's size in the node's memory budget.
func (it *item) memoryBytes() int { return frontend.ItemBytes + len(it.packet) + it.bytes }

// deliverLocked queues a message that fits; see connection.fits. It returns false if the connection has ended.
func (q *writeQueue) deliverLocked(o *outgoing) bool {
	it := item{outgoing: *o}
	return q.AddLocked(&it, o.bytes, int64(it.memoryBytes()))
}

// send queues any packet other than a PUBLISH.
func (q *writeQueue) send(p wire.Packet) {
	q.Lock()
	defer q.Unlock()
	q.sendLocked(p)
}

func (q *writeQueue) sendLocked(p wire.Packet) { q.addResponseLocked(&item{packet: q.encode(p)}) }

// sendAckLocked queues a PUBACK, PUBREC, PUBREL or PUBCOMP without properties. It does not allocate. These packets
// are no larger than a CONNACK, so they fit any client.
func (q *writeQueue) sendAckLocked(kind wire.Type, id uint16, r wire.Reason) {
	q.addResponseLocked(&item{outgoing: outgoing{id: id}, ackKind: kind, ackReason: r})
}

func (q *writeQueue) addResponseLocked(it *item) {
	if q.AddLocked(it, 0, int64(it.memoryBytes())) {
		q.AddUncredited(it.memoryBytes())
	}
}

// encode encodes a response within the client's Maximum Packet Size. If the response is too large, it omits the
// explanation, or else returns nothing.
func (q *writeQueue) encode(packet wire.Packet) []byte {
	if b := wire.Append(nil, q.version, packet); len(b) <= q.packetBytesMax {
		return b
	}
	switch p := packet.(type) {
	case *wire.Connack:
		p.Properties = nil
	case *wire.Ack:
		p.Properties = nil
	case *wire.Suback:
		p.Properties = nil
	case *wire.Unsuback:
		p.Properties = nil
	case *wire.Disconnect:
		p.Properties = nil
	}
	if b := wire.Append(nil, q.version, packet); len(b) <= q.packetBytesMax {
		return b
	}
	return nil
}

// finish queues the last packet, which may be nil.
func (q *writeQueue) finish(last wire.Packet) {
	defer q.Finish()
	q.Lock()
	defer q.Unlock()
	if last != nil {
		q.sendLocked(last)
	}
	q.SealLocked()
}
