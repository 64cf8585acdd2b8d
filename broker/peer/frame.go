package peer

import (
	"errors"
	"math"
	"time"

	"warren/broker/dispatch"
	"warren/internal/fields"
	"warren/mq"
)

// Frames between nodes start with their kind; the rest are uvarints and
// length-prefixed bytes in the order that the builder beside each handler
// writes them. "home" is the node of the client, "leader" the node that leads
// the group.
const (
	FrameLead        = 1 + iota // leader to all: I lead this group in this term; answer with what is unanswered and FrameResume
	FrameBatch                  // home to leader: one numbered batch of an outbox
	FrameResults                // leader to home: which batches are committed
	FrameDeliver                // leader to home: messages for consumers
	FrameCredit                 // home to leader: clients' sockets took messages
	FrameReturn                 // home to leader: unsettled messages go back to their place
	FrameResume                 // home to leader: my consumers, and what they hold
	FrameApplied                // any to metadata leader: how far my metadata is
	FrameCall                   // a request that wants one answer
	FrameReply                  // that answer
	FrameAgain                  // leader to all: send again what is unanswered
	FrameReject                 // home to leader: unsettled messages go to the dead-letter exchange
	FrameAlarm                  // any to all: why publishers have to wait for me; empty: they need not any more
	FrameRecall                 // leader to home: deliveries are taken back, their consumers held them for too long
	FrameDirect                 // home of a publisher to that of a requester: a direct reply
	FrameDirectTaken            // and back: how many bytes of these were taken
	FrameFail                   // home to leader: unsettled messages go back, and that counts as failed
	FrameLent                   // leader to home: a message for a consumer, its body to be fetched
	FrameDirectLent             // home of a publisher to that of a requester: a direct reply, its body to be fetched
	FrameRepaid                 // borrower to lender: that body is not needed any more
	FrameUnsent                 // home to leader: messages go back that no client has got
	FrameRegrouped              // home to leader: my consumers of one queue that has come from another group, what they hold, and what they returned meanwhile
)

// SomeRefused is added to the code of a result: runs of refused messages follow it.
const SomeRefused = 0x80

// BatchUnreadable is the code of a result, beside those of queue.Code: the
// batch cannot be read. Nodes know it from LevelFenced on.
const BatchUnreadable = 0x7f

// ErrFrame is what is wrong with a frame that cannot be read.
var ErrFrame = errors.New("malformed frame")

// Attachment is a consumer on the way to a leader.
type Attachment struct {
	dispatch.Consumer
	Queue     mq.QueueID
	TimeoutMs uint64 // how long it may hold a delivery; 0 means for ever
	// What has come for it and its client's socket has not taken.
	UnreadMessages, UnreadBytes int
	// Served says that it has had deliveries. A single active consumer that holds nothing is known by that.
	Served bool
	// Latest is the last of those deliveries, zero from an older build. It tells the single active
	// consumer from one that was active earlier.
	Latest dispatch.Latest
}

// Append writes it into a frame, without its queue and what is unread.
func (a *Attachment) Append(b []byte) []byte {
	b = fields.AppendUint(b, uint64(a.Key.Consumer))
	b = fields.AppendUint(b, uint64(a.Prefetch))
	b = fields.AppendBool(b, a.NoAck)
	b = fields.AppendBool(b, a.Exclusive)
	b = fields.AppendInt(b, int64(a.Priority))
	return fields.AppendUint(b, a.TimeoutMs)
}

// ReadAttachment reads what Append wrote.
func ReadAttachment(p *fields.Reader) (a Attachment) {
	a.Consumer.Key.Consumer = mq.ConsumerID(p.Uint())
	a.Prefetch = uint32(p.Uint())
	a.NoAck, a.Exclusive = p.Bool(), p.Bool()
	a.Priority = int32(p.Int())
	a.TimeoutMs = p.Uint()
	a.Timeout = timeoutUnits(a.TimeoutMs)
	return a
}

// unreadMax is more than waits for any client. Link credit is counted with it.
const unreadMax = 1 << 40

// AppendUnread writes what waits for the client. It comes last in a frame: older builds do not write it,
// and read no further.
func (a *Attachment) AppendUnread(b []byte) []byte {
	return fields.AppendUint(fields.AppendUint(b, uint64(a.UnreadMessages)), uint64(a.UnreadBytes))
}

// ReadUnread reads what AppendUnread wrote, if the consumer's node has.
func (a *Attachment) ReadUnread(p *fields.Reader) {
	if p.More() {
		a.UnreadMessages, a.UnreadBytes = int(p.UpTo(unreadMax)), int(p.UpTo(unreadMax))
	}
}

// Unacked is what one consumer holds of one queue.
type Unacked struct {
	Queue    mq.QueueID
	Consumer mq.ConsumerID
	Seqs     []mq.Seq
	Timeout  uint32 // of the consumer, in TimeoutUnit; only a resume has it
}

// Append writes it into a frame.
func (h Unacked) Append(b []byte) []byte {
	b = fields.AppendUint(b, uint64(h.Queue))
	b = fields.AppendUint(b, uint64(h.Consumer))
	b = fields.AppendUint(b, uint64(len(h.Seqs)))
	var last mq.Seq
	for _, s := range h.Seqs { // as differences: mostly one byte each
		b = fields.AppendInt(b, int64(s)-int64(last))
		last = s
	}
	return b
}

// ReadUnacked reads a list of what consumers hold.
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

// ReadTimeouts reads a part of a resume: the timeout in milliseconds of each of its holders, which may
// be cancelled consumers. An older build does not send it.
func ReadTimeouts(p *fields.Reader, held []Unacked) {
	for i := 0; i < len(held) && p.More(); i++ {
		held[i].Timeout = timeoutUnits(p.Uint())
	}
}

// TimeoutUnit is what dispatch counts time in: 32 bits are 13 years of it.
const TimeoutUnit = 100 * time.Millisecond

// timeoutUnits is a timeout in units.
func timeoutUnits(timeoutMs uint64) uint32 {
	unitMs := uint64(TimeoutUnit.Milliseconds())
	return uint32(min((min(timeoutMs, math.MaxUint64-unitMs)+unitMs-1)/unitMs, math.MaxUint32-1))
}

// What a leader answers to basic.get.
const (
	GotNothing = iota
	GotWhole   // a message
	GotLent    // one whose body is to be fetched
)

// Urgent is set beside the node's number in a batch if somebody waits for one of
// its settlements. Leaders of older builds read 32 bits of that field and treat
// the batch like any other, which costs whoever waits settleWait and nothing else.
const Urgent = 1 << 32

// QueueStat is how full a queue is.
type QueueStat struct {
	Ready, Unacked uint64 // Unacked are also those that wait for another attempt
	Consumers      uint32
	// SingleActive is the single active consumer, if the queue has one.
	SingleActive dispatch.Key
}

// Active reports whether a consumer of a node's run is the single active one.
func (st *QueueStat) Active(run mq.RunID, id mq.ConsumerID) bool {
	return st.SingleActive == dispatch.Key{Run: run, Consumer: id}
}
