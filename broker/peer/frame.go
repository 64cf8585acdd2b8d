package peer

import (
	"errors"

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
	FrameTimedOut                 // leader to home: revokes deliveries after a consumer timeout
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
	FrameResponded = 32 + iota // home to leader: a consumer that had timed out has settled a delivery
	FrameWait                  // a source's leader to a full queue's leader: a Wait
	FramePlaces                // the reverse: Places
)

// The variants of FrameReturn for each mq.Ending.
const (
	FrameDetached = 35 + iota
	FrameInterrupted
)

// FrameProgress goes from a home to a leader: Progress. It needs meta.LevelProgress.
const FrameProgress = 40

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

// smallFrameBytes is enough for most frames that carry no message.
const smallFrameBytes = 64

// NewFrame returns a frame about a group, with the fields of a layout.
func NewFrame(kind byte, g mq.GroupID, layout func(*fields.Codec)) []byte {
	head := fields.AppendUint(append(make([]byte, 0, smallFrameBytes), kind), uint64(g))
	return fields.Encode(head, layout)
}

// LeadFrame returns the FrameLead of a term.
func LeadFrame(g mq.GroupID, term uint64) []byte {
	return NewFrame(FrameLead, g, func(c *fields.Codec) { c.Uint(&term) })
}

// Urgent is a flag in a batch's node number, set if a client waits for one of the batch's settlements.
const Urgent = 1 << 32

// Deferrable is another such flag. It lets the leader keep a batch of acknowledgements for proposer.DeferWait. The node
// resends the batch as Urgent if it comes to need the result.
const Deferrable = 1 << 33
