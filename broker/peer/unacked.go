package peer

import (
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// Unacked lists one consumer's unacknowledged messages.
type Unacked struct {
	Queue    mq.QueueID
	Consumer mq.ConsumerID
	Seqs     []mq.Seq

	// Only Holdings have the remaining fields.
	TimeoutMs uint64
	Timeout   uint32   // in TimeoutUnit
	Epoch     uint64   // of the consumer
	Ages      []uint32 // how long each of Seqs has been held, in TimeoutUnit; empty without a timeout
}

// Remove removes some messages from the list.
func (h *Unacked) Remove(seqs []mq.Seq) {
	for _, seq := range seqs {
		i := slices.Index(h.Seqs, seq)
		if i < 0 {
			continue
		}
		h.Seqs = slices.Delete(h.Seqs, i, i+1)
		if i < len(h.Ages) {
			h.Ages = slices.Delete(h.Ages, i, i+1)
		}
	}
}

// AppendUnacked appends lists without the fields of Holdings. Every return of a message takes this path.
func AppendUnacked(b []byte, lists []Unacked) []byte {
	b = fields.AppendUint(b, uint64(len(lists)))
	for i := range lists {
		h := &lists[i]
		b = fields.AppendUint(fields.AppendUint(b, uint64(h.Queue)), uint64(h.Consumer))
		b = fields.AppendUint(b, uint64(len(h.Seqs)))

		var last mq.Seq
		for _, s := range h.Seqs { // delta-encoded, so most take one byte
			b = fields.AppendInt(b, int64(s)-int64(last))
			last = s
		}
	}
	return b
}

// ReadUnacked decodes the output of AppendUnacked.
func ReadUnacked(p *fields.Reader) []Unacked {
	var out []Unacked
	for range p.Count() {
		h := Unacked{Queue: mq.QueueID(p.Uint()), Consumer: mq.ConsumerID(p.Uint())}
		var last int64
		n := p.Count()
		h.Seqs = make([]mq.Seq, 0, n)
		for range n {
			last += p.Int()
			h.Seqs = append(h.Seqs, mq.Seq(last))
		}
		out = append(out, h)
	}
	return out
}

// Return describes how a consumer returns messages.
type Return struct {
	Kind        byte   // FrameReturn or a variant of it, FrameFail or FrameUnsent
	Annotations []byte // see mq.Settlement
}

// MovedReturn holds messages that a consumer returned while its queue moved.
type MovedReturn struct {
	Unacked
	How Return
}

// returnAnnotated is set in the encoded Kind if annotations follow it.
const returnAnnotated = 0x80

func (r *MovedReturn) layout(c *fields.Codec) {
	kind, annotations, lists := r.How.Kind, string(r.How.Annotations), []Unacked{r.Unacked}
	if annotations != "" {
		kind |= returnAnnotated
	}

	c.Byte(&kind)
	if kind&returnAnnotated != 0 {
		c.Text(&annotations)
	}
	c.Field(&lists, AppendUnacked, ReadUnacked)
	c.Require(len(lists) == 1)

	if c.IsDecoding() && len(lists) == 1 {
		r.Unacked, r.How = lists[0], Return{Kind: kind &^ returnAnnotated, Annotations: append([]byte(nil), annotations...)}
	}
}
