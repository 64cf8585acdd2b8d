package queue

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math"
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// A message that is too large for one entry is sent in parts, each in its own batch, followed by an
// EnqueueWhole. A node's batches are applied once and in order, and a node sends one multipart message at a
// time. Every replica assembles the parts in a stagingBuffer, and enqueues the message when it is
// complete. Other messages may be interleaved.
//
// A part that does not continue the previous one discards the buffer. An EnqueueWhole with incomplete content
// is refused on every replica, and the sender gets the refusal.

const (
	// BodyBytesMax is the maximum body size. The state keeps up to one partial message per node in memory.
	BodyBytesMax = 128 << 20
	// WholeBytesMax is the maximum size of a multipart content: the body, plus names and properties, which
	// the frame size limits.
	WholeBytesMax = BodyBytesMax + 32<<20
	// PartBytesMax is the maximum size of one part.
	PartBytesMax = 1 << 20
)

var (
	errPart         = errors.New("part of a message is malformed")
	errMultipartEnd = errors.New("end of a message in parts is malformed")
)

// AppendPart appends an operation that carries b, at the given offset of a content of total bytes.
//
//	uvarint len | ...: uvarint offset | uvarint total | bytes
func AppendPart(dst []byte, offset, total int, b []byte) []byte {
	dst = append(dst, byte(EnqueuePart))
	dst = binary.AppendUvarint(dst, uint64(uvarintLen(uint64(offset))+uvarintLen(uint64(total))+len(b)))
	dst = binary.AppendUvarint(dst, uint64(offset))
	dst = binary.AppendUvarint(dst, uint64(total))
	return append(dst, b...)
}

// AppendWhole appends the operation that completes a multipart message. enqueue is the message's enqueue
// operation without content. bodyBytes is the size of the body, which the leader needs before the content is
// assembled.
//
//	uvarint len | ...: uvarint total | uvarint body bytes | an Enqueue, EnqueueOnce, EnqueueFenced or EnqueueHandover
func AppendWhole(dst []byte, total, bodyBytes int, enqueue []byte) []byte {
	dst = append(dst, byte(EnqueueWhole))
	dst = binary.AppendUvarint(dst, uint64(uvarintLen(uint64(total))+uvarintLen(uint64(bodyBytes))+len(enqueue)))
	dst = binary.AppendUvarint(dst, uint64(total))
	dst = binary.AppendUvarint(dst, uint64(bodyBytes))
	return append(dst, enqueue...)
}

// contentPart is the payload of an EnqueuePart.
type contentPart struct {
	offset, total uint64
	bytes         []byte
}

func parseContentPart(b []byte) (p contentPart, err error) {
	p.offset, b = uvarint(b)
	p.total, b = uvarint(b)
	p.bytes = b
	if len(b) == 0 || len(b) > PartBytesMax || p.total > WholeBytesMax || p.offset > p.total || uint64(len(b)) > p.total-p.offset {
		return p, errPart
	}
	return p, nil
}

// multipartEnd is the payload of an EnqueueWhole. kind and enqueue are the nested operation, which has no
// content.
type multipartEnd struct {
	total, bodyBytes uint64
	kind             OpKind
	enqueue          []byte
}

func parseMultipartEnd(b []byte) (w multipartEnd, err error) {
	w.total, b = uvarint(b)
	w.bodyBytes, b = uvarint(b)
	if len(b) == 0 || w.total > WholeBytesMax || w.bodyBytes > w.total {
		return w, errMultipartEnd
	}
	opcode, payload, rest, err := nextPart(b)
	w.kind, w.enqueue = OpKind(opcode), payload
	if err != nil || len(rest) > 0 || w.kind != Enqueue && !w.kind.hasGuard() {
		return w, errMultipartEnd
	}
	if e, _, err := parseAnyEnqueue(w.kind, payload); err != nil || len(e.content) > 0 {
		return w, errMultipartEnd
	}
	return w, nil
}

// stagingBuffer assembles a multipart content. It is allocated at full size and append-only, so a slice held
// by a snapshot stays valid while parts are added.
type stagingBuffer struct {
	bytes []byte // cap is total
	total uint64
	sum   uint32 // of bytes, for the digest
}

// castagnoli is the CRC polynomial with hardware support.
var castagnoli = crc32.MakeTable(crc32.Castagnoli)

func newStagingBuffer(total uint64) *stagingBuffer {
	return &stagingBuffer{bytes: mq.Uncleared(int(total)), total: total}
}

func (g *stagingBuffer) add(b []byte) {
	g.bytes = append(g.bytes, b...)
	g.sum = crc32.Update(g.sum, castagnoli, b)
}

// addPart adds the next part.
func (n *homeNode) addPart(p contentPart) {
	if p.offset == 0 {
		n.partialMessage = newStagingBuffer(p.total)
	}
	g := n.partialMessage
	if g == nil || g.total != p.total || uint64(len(g.bytes)) != p.offset {
		n.partialMessage = nil
		return
	}
	g.add(p.bytes)
}

// takeContent clears the staging buffer and returns its content. ok is false unless the content has total bytes
// and is well formed, which later readers rely on.
func (n *homeNode) takeContent(total uint64) (content []byte, ok bool) {
	g := n.partialMessage
	n.partialMessage = nil
	if g == nil || g.total != total || uint64(len(g.bytes)) != total {
		return nil, false
	}
	_, ok = mq.ParseContent(g.bytes)
	return g.bytes, ok
}

// decodeEnqueue decodes an enqueue of any kind. If a multipart message is incomplete or malformed, ok is
// false and e has no queues.
func (n *homeNode) decodeEnqueue(kind OpKind, payload []byte) (e enqueue, guard *enqueueGuard, ok bool) {
	if kind != EnqueueWhole {
		e, guard, _ = parseAnyEnqueue(kind, payload)
		return e, guard, true
	}
	w, _ := parseMultipartEnd(payload)
	e, guard, _ = parseAnyEnqueue(w.kind, w.enqueue)
	if e.content, ok = n.takeContent(w.total); !ok {
		e.queues = nil
	}
	return e, guard, ok
}

// AppendDiscardPartial appends a part that discards the partial message and the open transactions of an
// incarnation that has ended. It affects only that incarnation, so it may be proposed late or twice.
func AppendDiscardPartial(dst []byte, node uint32, incarnation mq.IncarnationID) []byte {
	return appendOp(dst, partDiscardPartial, &discardPartialOp{node, incarnation})
}

type discardPartialOp struct {
	node        uint32
	incarnation mq.IncarnationID
}

func (o *discardPartialOp) layout(c *fields.Codec) {
	c.UpTo(math.MaxUint32, &o.node)
	c.Uint(&o.incarnation)
}

func (s *State) discardPartial(number uint32, incarnation mq.IncarnationID) {
	i := slices.IndexFunc(s.nodes, func(n homeNode) bool { return n.number == number })
	if i >= 0 && s.nodes[i].incarnation == incarnation {
		s.nodes[i].partialMessage = nil
	}
}

// EachStaged calls f for every node that has a partial message, that is, an incomplete multipart message.
func (s *State) EachStaged(f func(node uint32, incarnation mq.IncarnationID)) {
	for i := range s.nodes {
		if n := &s.nodes[i]; n.partialMessage != nil {
			f(n.number, n.incarnation)
		}
	}
}

// NewStagingBytes returns the memory that applying entry would allocate for partial messages: the total size
// of the messages whose first part is in entry. It ignores malformed input.
func NewStagingBytes(entry []byte) (bytes int64) {
	if len(entry) < 2 {
		return 0
	}
	_, parts := uvarint(entry[2:])
	for _, parts = uvarint(parts); len(parts) > 0; {
		opcode, payload, rest, _ := nextPart(parts)
		var ops []byte
		switch parts = rest; opcode {
		case partBatch, partRefusalBatch, partRefusalBatchNoKeys, partTypedBatch:
			if batch, err := parseBatchPart(opcode, payload); err == nil {
				ops = batch.ops
			}
		}
		for len(ops) > 0 {
			if opcode, payload, ops, _ = nextPart(ops); OpKind(opcode) != EnqueuePart {
				continue
			}
			if p, err := parseContentPart(payload); err == nil && p.offset == 0 {
				bytes += int64(p.total)
			}
		}
	}
	return bytes
}

// StagedBytes returns the memory allocated for partial messages.
func (s *State) StagedBytes() (bytes int64) {
	if s.mirror != nil {
		bytes = int64(cap(s.mirror.partial) + len(s.mirror.images))
	}
	for i := range s.nodes {
		if g := s.nodes[i].partialMessage; g != nil {
			bytes += int64(g.total)
		}
	}
	return bytes
}

// appendPartialSizes appends the sizes of the partial messages. Their bytes follow at the end of the snapshot, in
// the same order.
//
//	uvarint nodes, each: uvarint number | uvarint total | uvarint bytes
func (s *State) appendPartialSizes(dst []byte) []byte {
	count := uint64(0)
	s.EachStaged(func(uint32, mq.IncarnationID) { count++ })
	dst = binary.AppendUvarint(dst, count)
	for i := range s.nodes {
		if n := &s.nodes[i]; n.partialMessage != nil {
			dst = binary.AppendUvarint(dst, uint64(n.number))
			dst = binary.AppendUvarint(dst, n.partialMessage.total)
			dst = binary.AppendUvarint(dst, uint64(len(n.partialMessage.bytes)))
		}
	}
	return dst
}

// partialBuffers returns the bytes of the partial messages.
func (s *State) partialBuffers() (buffers [][]byte) {
	for i := range s.nodes {
		if g := s.nodes[i].partialMessage; g != nil {
			buffers = append(buffers, g.bytes[:len(g.bytes):len(g.bytes)])
		}
	}
	return buffers
}

// restorePartials reads the output of appendPartialSizes and the bytes that follow. It must consume all of b.
func (s *State) restorePartials(b []byte) error {
	count, b := uvarint(b)
	if b == nil || count > uint64(len(s.nodes)) {
		return errSnapshot
	}
	sizes := make(map[uint32]uint64, count)
	var order []*homeNode
	for range count {
		var number, total, size uint64
		number, b = uvarint(b)
		total, b = uvarint(b)
		size, b = uvarint(b)
		i := slices.IndexFunc(s.nodes, func(n homeNode) bool { return uint64(n.number) == number })
		if b == nil || i < 0 || total > WholeBytesMax || size == 0 || size > total || size > uint64(len(b)) {
			return errSnapshot
		}
		if k := len(order); k > 0 && order[k-1].number >= s.nodes[i].number {
			return errSnapshot
		}
		s.nodes[i].partialMessage = newStagingBuffer(total)
		sizes[s.nodes[i].number] = size
		order = append(order, &s.nodes[i])
	}
	for _, n := range order {
		size := sizes[n.number]
		if size > uint64(len(b)) {
			return errSnapshot
		}
		n.partialMessage.add(b[:size])
		b = b[size:]
	}
	if len(b) != 0 {
		return errSnapshot
	}
	return nil
}
