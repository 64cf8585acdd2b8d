package mq

import (
	"math"
	"time"
)

// Delivery is a message that a queue sends to a client.
type Delivery struct {
	Consumer    ConsumerID // all results of Session.Get share one ID per session
	Group       GroupID
	Queue       QueueID
	Seq         Seq
	Redelivered bool  // false guarantees that the message was never delivered before
	Note        uint8 // the highest Settlement.Note that was committed before this delivery
	Content     Content
	// Memory, if set, is the buffer that holds Content. The sink may release it once, after its last read.
	Memory Memory
	// Remaining is the number of ready messages left in the queue. Only Session.Get sets it.
	Remaining uint32
	// Stamp distinguishes the messages to which a restored cluster has given one Queue and Seq. It is 0 if unknown.
	Stamp uint32
}

// Memory is a reference-counted buffer. It is reused after the last Release.
type Memory interface{ Release() }

// Held identifies an unacknowledged delivery: one that the client holds and has not settled.
type Held struct {
	Consumer ConsumerID
	Group    GroupID
	Queue    QueueID
	Seq      Seq
}

// Held returns the identity of d for a Settlement.
func (d *Delivery) Held() Held { return Held{d.Consumer, d.Group, d.Queue, d.Seq} }

// Verdict is the way in which a delivery is settled.
type Verdict uint8

const (
	Ack      Verdict = iota // remove the message
	Requeue                 // return it to its position in the queue (nack with requeue, recover)
	Discard                 // dead-letter or drop it (nack or reject without requeue)
	Unsent                  // requeue it without marking it redelivered: the client never received it
	Fail                    // requeue it and count a failed attempt (reject with requeue, a closed channel)
	Keep                    // keep it unacknowledged, with Settlement.Note; only for a consumer with an epoch
	Progress                // keep it unacknowledged, and restart its timeout
)

// Ending is the way in which an AMQP 1.0 link has ended with unsettled deliveries.
type Ending uint8

const (
	Detached    Ending = iota + 1 // the link has ended alone
	Interrupted                   // the broker has closed the connection, through no fault of the client
)

// NoteMax is the highest Settlement.Note.
const NoteMax = 3

// Settlement settles deliveries of one session.
type Settlement struct {
	Verdict Verdict
	Note    uint8  // for Keep: how far the delivery has progressed, from 1 to NoteMax; its meaning is the consumer's
	Held    []Held // the broker does not retain the slice
	// Redeliver makes a stream deliver the messages again after Requeue or Fail, as other queues always do.
	Redeliver bool
	// Ending is set for a Requeue that the client has not asked for, so it may have processed the messages.
	// Other verdicts ignore it.
	Ending Ending
	// Confirm, if set, is called with Tag once the settlement is committed. Transactions use it.
	Confirm Confirmer
	Tag     uint64
	// Annotations, if set, are added to each message by Requeue, Fail and Discard. Streams ignore them.
	// They come from amqp10.ReturnAnnotations. The broker retains the slice.
	Annotations []byte
	// Late lists the revoked deliveries that the verdict covers; see Revoker. Confirm does not wait for them.
	Late []Held
	// Revoked lists consumers that respond again after a revocation, although the settlement has none of their deliveries.
	Revoked []ConsumerID
}

// Publish is an incoming message with the properties and callbacks that the broker needs.
type Publish struct {
	Content    Content // the broker retains it unless it sets Copied
	Mandatory  bool
	Persistent bool
	Priority   uint8
	// ExpirationMs is the message's own time to live; negative means none.
	ExpirationMs int64
	// Fault, if set, is an error that the front end found in the properties. Publish returns it after
	// checking the exchange and the publisher's permissions.
	Fault *Error
	// Confirm, if set, is called once with Tag and Confirmed, Rejected, Refused or Gone.
	// It is called only if Publish returned Pending.
	Confirm Confirmer
	Tag     uint64
	// Unconfirmed indicates that the client did not request a confirm. The broker then holds the message
	// while there is no leader, and notifies Confirm if it is a HoldListener. Confirm must be set.
	Unconfirmed bool
	// Waits, if set, is a callback that receives the reason before Publish blocks for a memory or disk alarm.
	// It is called at most once per Publish, and may call the session.
	Waits func(reason string)
	// Released, if set, is closed when the publisher must get on in order to empty a blocked queue. The message then waits
	// only for alarms. Waits may set it.
	Released <-chan struct{}
	// MayPostpone makes Publish return Postponed where it would wait for a blocked queue.
	MayPostpone bool
	// Mark holds the target queue and the deduplication key of a link's message. It is nil for other
	// publishers.
	Mark *Mark
	// Origin is nil if the publisher has no connection.
	Origin *Origin
	// MQTT is set for a message of an MQTT client. The broker removes the header x-mqtt from all others.
	MQTT bool
	// Copied is set by Publish if it returns Pending and retains no part of Content.
	// The caller may then reuse that memory.
	Copied bool
}

// Outcome is the result of a publish.
type Outcome uint8

const (
	Pending    Outcome = iota // routed; Confirm will be called
	Confirmed                 // committed by every queue that it was routed to; for a direct reply, forwarded
	Rejected                  // at least one queue did not accept it
	Unroutable                // no queue matched, and Confirm is not called: return it if Mandatory, then confirm it
	Refused                   // at least one queue was full
	Gone                      // all of its queues were lost with their node
	Postponed                 // not published, because routing it needs the metadata leader, or its queue is blocked
	Throttled                 // not published by TryPublish, because of an alarm or a full outgoing buffer
)

// MustWait reports whether TryPublish has left the message to Publish.
func (o Outcome) MustWait() bool { return o == Postponed || o == Throttled }

// Nacked reports whether the publisher must receive a negative acknowledgement.
func (o Outcome) Nacked() bool { return o == Rejected || o == Refused || o == Gone }

// Confirmer receives outcomes. The broker calls it from several goroutines concurrently.
// It must not block or call the session.
type Confirmer interface {
	Confirm(tag uint64, o Outcome)
}

// Returner is a Confirmer for mandatory messages. If all queues of such a message are deleted after it was
// routed, the broker calls Return instead of Confirm. Return takes ownership of the content, and has the
// restrictions of Confirm.
type Returner interface {
	Return(tag uint64, c Content)
}

// RefusalListener is a Confirmer that learns which queue was full. RefusedBy precedes the Confirm of its tag, and
// has the restrictions of Confirm. It may be called for several queues, and for none if the name is unknown.
type RefusalListener interface {
	RefusedBy(tag uint64, queue string)
}

// HoldListener is notified when the broker holds a publisher's messages because there is no leader. One
// EndHold follows each BeginHold, and holds may overlap. The methods must not block or call the session.
type HoldListener interface {
	BeginHold(reason string)
	EndHold()
}

// NoCredit as ConsumeSpec.Credit suspends the deliveries to a consumer.
const NoCredit = math.MaxUint32

// ConsumeSpec holds the parameters of a new consumer.
type ConsumeSpec struct {
	Queue     string
	NoAck     bool
	Exclusive bool
	Prefetch  uint32 // unsettled deliveries allowed; 0 means no limit
	Credit    uint32 // the credit under a channel-wide prefetch limit; 0 means no limit; see NoCredit
	Priority  int32  // x-priority
	Args      Table
	Origin    *Origin // may be nil
	// Grant, if set, is the first grant of a consumer whose deliveries are limited by grants. It excludes NoAck.
	Grant *Grant
	// Epoch, if not 0, orders the successive consumers of a queue that belongs to one client. A consumer
	// replaces those with a lower epoch, and first receives what they held. These are cancelled, or refused, with
	// ResourceLocked. Such a queue keeps a message that it may have delivered until it is settled, regardless of
	// TTLs, limits and timeouts. An epoch excludes NoAck and Exclusive.
	Epoch uint64

	// Only streams use these.
	Tag             string // the client's name of the consumer
	OffsetName      string // if set, the offset is tracked under this name, unless Args state otherwise
	MaxMessageBytes int    // bounds the unpacking of a sub-batch
	// Selector, if set, selects the messages to deliver. The others use no credit. Its calls do not overlap,
	// and it must not retain the content.
	Selector func(Content) bool
	// Filtered is set if the consumer relies on Selector or on stream arguments. Other queues then refuse it.
	Filtered bool
}

// LinkOffsetArg is the argument with which a link's consumer sets ConsumeSpec.OffsetName.
const LinkOffsetArg = "x-link-offset-name"

// StreamTrackingArg is the consumer argument that controls whether a stream stores the consumer's offset
// under its tag.
const StreamTrackingArg = "x-stream-automatic-offset-tracking"

// Sink receives the deliveries of one consumer. Calls are in delivery order and never overlap, but
// they may begin before Consume has returned. Its methods must not block or call the session.
type Sink interface {
	Deliver(Delivery)
	// Cancelled reports that the broker ended the consumer, for example because its queue was
	// deleted. No delivery follows.
	Cancelled(reason error)
}

// Revoker is a Sink that is notified when the broker revokes its deliveries, that is, requeues them after a
// consumer timeout. Revoked is called after their Deliver and before their redelivery. If the client settles
// such a delivery, it belongs in Settlement.Late. The rules of Sink apply.
type Revoker interface {
	Revoked([]Seq)
}

// CountingRevoker is a Revoker that can tell how many of the deliveries it has not sent and never will. The others
// keep their places in a prefetch count until they are settled. A client that settles none for forgottenAfter may be
// taken to have forgotten them. A broker calls either Revoke or Revoked.
type CountingRevoker interface {
	Revoker
	Revoke(seqs []Seq, forgottenAfter time.Duration) (unsent int)
}
