package peer

import (
	"errors"
	"math"
	"slices"
	"time"

	"warren/broker/dispatch"
	"warren/internal/fields"
	"warren/mq"
)

// Kinds of frames. A frame starts with its kind. Uvarints and length-prefixed bytes follow, in the
// order in which the sender appends them. "home" is the client's node, and "leader" the group's leader.
const (
	FrameLead          = 1 + iota // leader to all: announces a group's leader and term; homes respond with unanswered batches and a FrameResume
	FrameBatch                    // home to leader: one numbered batch of an outbox
	FrameResults                  // leader to home: the results of committed batches
	FrameDeliver                  // leader to home: deliveries for consumers
	FrameCredit                   // home to leader: link credit for deliveries that were written to sockets
	FrameReturn                   // home to leader: requeues unacknowledged messages
	FrameResume                   // home to leader: the home's consumers and their unacknowledged messages
	FrameApplied                  // any to metadata leader: the sender's applied metadata index
	FrameCall                     // a request, which gets one response
	FrameReply                    // the response to a FrameCall
	FrameResend                   // leader to all: asks for unanswered batches again
	_                             // was the reject of a client, which is now in a batch
	FrameAlarm                    // any to all: the sender's mq.Alarm
	FrameRecall                   // leader to home: revokes deliveries after a consumer timeout
	FrameDirect                   // publisher's home to requester's home: a direct reply
	FrameDirectTaken              // requester's home to publisher's home: the bytes of direct replies received
	FrameFail                     // home to leader: requeues unacknowledged messages, and counts a failed delivery
	FrameBodyRef                  // leader to home: a delivery with a reference to its body, which the home fetches
	FrameDirectBodyRef            // a FrameDirect with a reference to its body
	FrameBodyRelease              // fetching node to the body's owner: releases a referenced body
	FrameUnsent                   // home to leader: requeues messages that never reached a client
	FrameRelocated                // home to leader: a FrameResume for one queue that has moved, with the returns buffered during the move
	FrameUnlogged                 // owner to all: a change of the metadata that is not in the log; see package unlogged
	FrameUnloggedAck              // any to owner: acknowledges a FrameUnlogged, or asks the owner to log its changes
	FrameGrant                    // home to leader: a consumer's grant
	FrameGrantReport              // leader to home: answers a drain or an echo, or tells a consumer whether it is active
	FrameSuperseded               // leader to home: a consumer with a higher epoch has replaced one of the home's
)

// The frames of package fanout.
const (
	FrameFilters    = 30 + iota // any to all: changes of the filters of the sender's transient MQTT sessions
	FrameFiltersAck             // acknowledges a FrameFilters
)

// The frames of consumer timeouts and of lines for full queues.
const (
	FrameResponded = 32 + iota // home to leader: a consumer that had timed out has settled a delivery; see Response
	FrameWait                  // a source's leader to a full queue's leader: a Wait
	FramePlaces                // the reverse: Places
)

// The variants of FrameReturn for each mq.Ending.
const (
	FrameDetached = 35 + iota
	FrameInterrupted
)

// The frames of package blocking, from any node to all.
const (
	FrameDiskReport  = 37 + iota // the queues that fill the sender's disk
	FrameQuotaReport             // what the vhosts with a quota hold in the groups that the sender leads
	FrameRoom                    // the room on the sender's disk, and what the sender has reserved on the disks of others
)

// SomeRefusedTyped is a flag of two bits in a result's code: queue.AppendTypedSpans follows the result.
const SomeRefusedTyped = 0xC0

// HasOutcomes is a flag in a result's code: queue.Result.Outcomes follows the result and its spans. Only a batch with
// writes to compacted queues has it.
const HasOutcomes = 0x20

// A delivery in a FrameDeliver or FrameBodyRef has one byte of marks. It is 0 for a first delivery, and otherwise
// 1 plus mq.Delivery.Note.

// RedeliveryMarks returns the marks of a redelivery.
func RedeliveryMarks(note uint8) byte { return 1 + note }

// NoteOfMarks returns the note in the marks of a delivery.
func NoteOfMarks(marks byte) uint8 { return max(marks, 1) - 1 }

// StampShift places mq.Delivery.Stamp above the count of ready messages, in the response to a CallGet.
const StampShift = 32

// AppendStampedQueue appends the queue ID of a delivery. If its stamp differs from the previous one in the frame,
// a 0 and the stamp come first.
func AppendStampedQueue(f []byte, id mq.QueueID, stamp, previous uint32) []byte {
	if stamp != previous {
		f = fields.AppendUint(append(f, 0), uint64(stamp))
	}
	return fields.AppendUint(f, uint64(id))
}

// ReadStampedQueue decodes the output of AppendStampedQueue, and updates stamp.
func ReadStampedQueue(p *fields.Reader, stamp *uint32) mq.QueueID {
	if id := p.Uint(); id != 0 {
		return mq.QueueID(id)
	}
	*stamp = uint32(p.Uint())
	return mq.QueueID(p.Uint())
}

// BatchUnreadable is a result code in addition to those of queue.Code. It means that the leader cannot decode
// the batch.
const BatchUnreadable = 0x7f

// ErrFrame is the error for a frame that cannot be decoded.
var ErrFrame = errors.New("malformed frame")

// Attachment describes a consumer in an attach request or a resume.
type Attachment struct {
	dispatch.Consumer
	Queue     mq.QueueID
	TimeoutMs uint64 // how long it may hold a delivery; 0 is unlimited
	// Deliveries that its home has received but not yet written to the client's socket.
	UnreadMessages, UnreadBytes int
	// Served is true once the consumer has had a delivery. It identifies a single active consumer that holds
	// no messages.
	Served bool
	// Latest is the consumer's most recent delivery, or zero. It
	// distinguishes the current single active consumer from one that was active earlier.
	Latest dispatch.Latest
}

// Append encodes the consumer's settings, without its queue and its unread counts.
func (a *Attachment) Append(b []byte) []byte {
	b = fields.AppendUint(b, uint64(a.Key.Consumer))
	b = fields.AppendUint(b, uint64(a.Prefetch))
	b = fields.AppendBool(b, a.NoAck)
	b = fields.AppendBool(b, a.Exclusive)
	b = fields.AppendInt(b, int64(a.Priority))
	return fields.AppendUint(b, a.TimeoutMs)
}

// ReadAttachment decodes the output of Append.
func ReadAttachment(p *fields.Reader) (a Attachment) {
	a.Consumer.Key.Consumer = mq.ConsumerID(p.Uint())
	a.Prefetch = uint32(p.Uint())
	a.NoAck, a.Exclusive = p.Bool(), p.Bool()
	a.Priority = int32(p.Int())
	a.TimeoutMs = p.Uint()
	a.Timeout = timeoutUnits(a.TimeoutMs)
	return a
}

// maxUnread bounds a peer's unread counts, so that link credit cannot overflow.
const maxUnread = 1 << 40

// AppendUnread encodes the unread counts.
func (a *Attachment) AppendUnread(b []byte) []byte {
	return fields.AppendUint(fields.AppendUint(b, uint64(a.UnreadMessages)), uint64(a.UnreadBytes))
}

// ReadUnread decodes the output of AppendUnread.
func (a *Attachment) ReadUnread(p *fields.Reader) {
	a.UnreadMessages, a.UnreadBytes = int(p.UpTo(maxUnread)), int(p.UpTo(maxUnread))
}

// MarkRead subtracts deliveries that were written to the client's socket from the unread counts.
func (a *Attachment) MarkRead(messages, bytes int) {
	a.UnreadMessages, a.UnreadBytes = max(0, a.UnreadMessages-messages), max(0, a.UnreadBytes-bytes)
}

// Unacked lists one consumer's unacknowledged messages.
type Unacked struct {
	Queue    mq.QueueID
	Consumer mq.ConsumerID
	Seqs     []mq.Seq
	Timeout  uint32   // the consumer's timeout in TimeoutUnit; set only in a resume
	Epoch    uint64   // the consumer's epoch; set only in a resume
	Ages     []uint32 // how long each of Seqs has been held, in TimeoutUnit; set only in a resume, if there is a Timeout
}

// Append encodes the list, without the fields of a resume.
func (h Unacked) Append(b []byte) []byte {
	b = fields.AppendUint(b, uint64(h.Queue))
	b = fields.AppendUint(b, uint64(h.Consumer))
	b = fields.AppendUint(b, uint64(len(h.Seqs)))
	var last mq.Seq
	for _, s := range h.Seqs { // delta-encoded, so most take one byte
		b = fields.AppendInt(b, int64(s)-int64(last))
		last = s
	}
	return b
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

// ReadUnacked decodes a count, and that many outputs of Unacked.Append.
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

// ReadTimeouts reads the part of a resume that has the timeout, in milliseconds, of each consumer in held.
// These may include cancelled consumers.
func ReadTimeouts(p *fields.Reader, held []Unacked) {
	for i := range held {
		held[i].Timeout = timeoutUnits(p.Uint())
	}
}

// ReadEpochs reads the part of a resume that has the epoch of each consumer, and of each holder in held.
func ReadEpochs(p *fields.Reader, consumers []Attachment, held []Unacked) {
	for i := range consumers {
		consumers[i].Epoch = p.Uint()
	}
	for i := range held {
		held[i].Epoch = p.Uint()
	}
}

// ReadTimeoutStates reads the last part of a resume: whether each consumer has timed out, the ages of each
// holder's messages, and each consumer's number of overdue deliveries.
func ReadTimeoutStates(p *fields.Reader, consumers []Attachment, held []Unacked) {
	for i := range consumers {
		consumers[i].TimedOut = p.Bool()
	}
	for i := range held {
		for range p.Count() {
			held[i].Ages = append(held[i].Ages, uint32(p.UpTo(math.MaxUint32)))
		}
	}
	for i := range consumers {
		consumers[i].Overdue = uint32(p.UpTo(math.MaxInt32))
	}
}

// TimeoutUnit is the unit of time in package dispatch. With it, 32 bits cover 13 years.
const TimeoutUnit = 100 * time.Millisecond

func timeoutUnits(timeoutMs uint64) uint32 {
	unitMs := uint64(TimeoutUnit.Milliseconds())
	return uint32(min((min(timeoutMs, math.MaxUint64-unitMs)+unitMs-1)/unitMs, math.MaxUint32-1))
}

// The first byte of a response to CallGet or CallBrowse.
const (
	GotNothing = iota
	GotWhole   // a message with its body
	GotLent    // a message with a reference to its body
)

// Urgent is a flag in a batch's node number, set if a client waits for one of the batch's settlements.
const Urgent = 1 << 32

// Deferrable is another such flag. It lets the leader keep a batch of acknowledgements for proposer.DeferWait. The node
// resends the batch as Urgent if it comes to need the result.
const Deferrable = 1 << 33

// QueueStat holds a queue's counts.
type QueueStat struct {
	Ready, Unacked uint64 // Unacked includes messages that wait for a retry
	Consumers      uint32
	// SingleActive is the single active consumer, if the queue has one.
	SingleActive dispatch.Key
}

// Active reports whether a consumer of a node's incarnation is the single active one.
func (st *QueueStat) Active(incarnation mq.IncarnationID, id mq.ConsumerID) bool {
	return st.SingleActive == dispatch.Key{Incarnation: incarnation, Consumer: id}
}
