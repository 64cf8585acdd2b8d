package shard

import "warren/mq"

// bodySizes holds the body sizes of one queue, at 4 bytes for each message. The caller serializes its use.
type bodySizes struct {
	blocks     map[uint64]*sizeBlock // by seq / sizeBlockSeqs
	last       mq.Seq                // highest seq added
	totalBytes int64
	heldBytes  int64 // size of the messages that are checked out
	complete   bool  // set by the caller when it has added all earlier messages
}

const sizeBlockSeqs = 256

type sizeBlock struct {
	bytes  [sizeBlockSeqs]uint32 // size plus one; 0 for an absent message
	nSizes int
	held   [sizeBlockSeqs]bool // also for messages whose size is not known yet, or that are being removed
	nHeld  int
}

func newBodySizes() *bodySizes { return &bodySizes{blocks: map[uint64]*sizeBlock{}} }

// Add records a message's size; a second call changes nothing.
func (t *bodySizes) Add(seq mq.Seq, bytes int64) {
	number := uint64(seq) / sizeBlockSeqs
	b := t.blocks[number]
	if b == nil {
		b = new(sizeBlock)
		t.blocks[number] = b
	}
	t.last = max(t.last, seq)
	if at := &b.bytes[seq%sizeBlockSeqs]; *at == 0 {
		*at = uint32(bytes) + 1
		b.nSizes++
		t.totalBytes += bytes
		if b.held[seq%sizeBlockSeqs] {
			t.heldBytes += bytes
		}
	}
}

func (t *bodySizes) setHeld(seq mq.Seq, held bool) {
	number, at := uint64(seq)/sizeBlockSeqs, seq%sizeBlockSeqs
	b := t.blocks[number]
	if b == nil && held {
		b = new(sizeBlock)
		t.blocks[number] = b
	}
	if b == nil || b.held[at] == held {
		return
	}
	b.held[at] = held
	if held {
		b.nHeld++
		t.heldBytes += t.sizeOf(seq)
		return
	}
	b.nHeld--
	t.heldBytes -= t.sizeOf(seq)
	t.freeIfEmpty(number, b)
}

func (t *bodySizes) freeIfEmpty(number uint64, b *sizeBlock) {
	if b.nSizes == 0 && b.nHeld == 0 {
		delete(t.blocks, number)
	}
}

// sizeOf returns the size of a message, or 0 if it is absent.
func (t *bodySizes) sizeOf(seq mq.Seq) int64 {
	b := t.blocks[uint64(seq)/sizeBlockSeqs]
	if b == nil {
		return 0
	}
	return max(0, int64(b.bytes[seq%sizeBlockSeqs])-1)
}

func (t *bodySizes) Remove(first, last mq.Seq) {
	last = min(last, t.last)
	for number := uint64(first) / sizeBlockSeqs; number <= uint64(last)/sizeBlockSeqs && len(t.blocks) > 0; number++ {
		b := t.blocks[number]
		if b == nil {
			continue
		}
		from, to := max(uint64(first), number*sizeBlockSeqs), min(uint64(last), number*sizeBlockSeqs+sizeBlockSeqs-1)
		for at := from % sizeBlockSeqs; at <= to%sizeBlockSeqs; at++ {
			if n := b.bytes[at]; n > 0 {
				t.totalBytes -= int64(n) - 1
				if b.held[at] {
					t.heldBytes -= int64(n) - 1
				}
				b.bytes[at] = 0
				b.nSizes--
			}
		}
		t.freeIfEmpty(number, b)
	}
}
