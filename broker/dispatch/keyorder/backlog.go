package keyorder

import (
	"encoding/binary"

	"warren/mq"
)

// backlog is a queue of seqs, which are mostly ascending. It stores runs of consecutive ones. A seq stays until it
// reaches the front, even if its message is removed earlier.
type backlog struct {
	front  run    // the first, unless count is 0
	back   run    // the last, if there are several
	middle []byte // each relative to the one before it; see appendRun
	// beforeBack is the last seq of the run that precedes back.
	beforeBack mq.Seq
	count      int
}

// run is the seqs first..last. The zero value is empty.
type run struct{ first, last mq.Seq }

// appendRun encodes the distance from an earlier seq. The lowest bit says that a length follows.
func appendRun(dst []byte, earlier mq.Seq, r run) []byte {
	distance := int64(r.first-earlier) << 1
	if r.first == r.last {
		return binary.AppendVarint(dst, distance)
	}
	return binary.AppendUvarint(binary.AppendVarint(dst, distance|1), uint64(r.last-r.first))
}

func readRun(b []byte, earlier mq.Seq) (_ run, rest []byte) {
	distance, size := binary.Varint(b)
	first := earlier + mq.Seq(distance>>1)
	if distance&1 == 0 {
		return run{first, first}, b[size:]
	}

	length, lengthSize := binary.Uvarint(b[size:])
	return run{first, first + mq.Seq(length)}, b[size+lengthSize:]
}

func (b *backlog) push(seq mq.Seq) {
	b.count++
	switch isOneRun := b.back == (run{}); {
	case b.count == 1:
		b.front = run{seq, seq}
	case isOneRun && seq == b.front.last+1:
		b.front.last = seq
	case isOneRun:
		b.beforeBack, b.back = b.front.last, run{seq, seq}
	case seq == b.back.last+1:
		b.back.last = seq
	default:
		b.middle = appendRun(b.middle, b.beforeBack, b.back)
		b.beforeBack, b.back = b.back.last, run{seq, seq}
	}
}

// pushFront copies the backlog.
func (b *backlog) pushFront(seq mq.Seq) {
	switch {
	case b.count == 0:
	case b.back == (run{}):
		b.beforeBack, b.back = seq, b.front
	default:
		b.middle = append(appendRun(nil, seq, b.front), b.middle...)
	}
	b.front, b.count = run{seq, seq}, b.count+1
}

// pop requires a seq.
func (b *backlog) pop() mq.Seq {
	seq := b.front.first
	b.skipTo(seq + 1)
	return seq
}

// skipTo drops the seqs of the first run that are below seq.
func (b *backlog) skipTo(seq mq.Seq) {
	b.count -= int(min(seq, b.front.last+1) - b.front.first)
	switch {
	case seq <= b.front.last:
		b.front.first = seq
	case len(b.middle) > 0:
		b.front, b.middle = readRun(b.middle, b.front.last)
	default:
		b.front, b.back, b.middle = b.back, run{}, nil
	}
}

// skipRemoved drops seqs until the first one is a message.
func (b *backlog) skipRemoved(messages Messages) {
	for b.count > 0 {
		seq, ok := messages.Next(b.front.first)
		switch {
		case !ok:
			b.skipTo(b.front.last + 1)
		case seq == b.front.first:
			return
		default:
			b.skipTo(seq)
		}
	}
}
