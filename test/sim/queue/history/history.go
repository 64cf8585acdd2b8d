// Package history records one program of the queue workload: the requests of all clients and operators, the
// responses, the deliveries, and the faults. Package driver writes it, and package model checks it.
package history

import (
	"math"
	"strings"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/ops"
	"warren/test/sim/timeline"
)

// Time is the time since the start of the run. Each event has a distinct Time.
type Time = time.Duration

// Never is later than every event. Adding a duration to it does not overflow.
const Never Time = math.MaxInt64 / 4

// Span is a closed interval of time.
type Span struct{ From, To Time }

// Overlaps reports whether two spans intersect.
func (s Span) Overlaps(t Span) bool { return !s.Intersect(t).Empty() }

// Intersect returns the common part of two spans, which may be empty.
func (s Span) Intersect(t Span) Span { return Span{max(s.From, t.From), min(s.To, t.To)} }

// Empty reports whether the span contains no point in time.
func (s Span) Empty() bool { return s.From > s.To }

// Outcome is what a client knows about the effect of a request.
type Outcome int

// The outcomes.
const (
	Unknown Outcome = iota // it may have taken effect, or may do so later
	Done
	Refused // it has no effect
)

// History holds each kind of event in chronological order.
type History struct {
	Requests     []*Request
	Messages     []*Message // Messages[i].ID is i
	Channels     []*Channel
	Consumers    []*Consumer
	Deliveries   []*Delivery
	Transactions []*Transaction
	Detaches     []Detach
	Tails        []*Tail
	Listings     []Listing
	Depths       []Depth
	Losses       []Loss
	Blocks       []*Block
	Faults       []Fault
	Clocks       timeline.Clocks
	// Shortages are the faults of the kind ShortDisk. They are not in Faults, because they may only block queues.
	Shortages []Fault
	// LeaderChanges are the times of elections and of moves of queues. They are set only in lockstep.
	LeaderChanges []Time
	// ProtocolErrors describe frames that no broker may send.
	ProtocolErrors []string
	// Undrained names the queues that may still hold messages when the history is checked.
	Undrained map[string]bool
}

// Request is a step other than a publish or a settlement, from its start to its response.
type Request struct {
	ops.Step
	Span
	Outcome Outcome
	// Channel is nil for commands and logins.
	Channel *Channel
	// Code is the AMQP reply code or the exit code of a failure, and Error its text.
	Code  int
	Error string
	// Empty is set if a basic.get found no message.
	Empty bool
	// UnusedCredit is set if a drain ended with fewer deliveries than its credit permitted.
	UnusedCredit bool
	// Consumers and Messages are the counts in queue.declare-ok.
	Consumers, Messages int
	// SavedMessages are the messages in a backup. Source is the backup that a restore reads.
	SavedMessages []SavedMessage
	Source        *Request
	// AcceptedAt is when the broker confirmed the start of a user's move, or 0. Progress lists the polling
	// intervals in which the move's message count increased.
	AcceptedAt Time
	Progress   []Span
	// RetriedGroup is the origin queue and reason of the dead-letter group that a move retries. CountedAt is
	// when the client received the group's message count.
	RetriedGroup Death
	CountedAt    Time
}

// IsInequivalent reports whether the broker has refused a declaration because the existing object differs.
func (r *Request) IsInequivalent() bool {
	return r.Outcome == Refused && strings.Contains(r.Error, "inequivalent arg")
}

// NoResponse is the Error of a request that timed out.
const NoResponse = "no response"

// SavedMessage is a message in a backup.
type SavedMessage struct {
	Message int
	// Exactly one of Queue and Exchange holds the message.
	Queue, Exchange string
	Deaths          []Death
}

// Message is a published message. Its span lasts from the publish to the confirm or the commit.
// A basic.nack leaves the outcome unknown.
type Message struct {
	ops.Message
	Span
	ID            int
	Exchange, Key string
	Outcome       Outcome
	Channel       *Channel
	// Requester is the destination of a direct reply; nil for other messages.
	Requester *Consumer
	// Returned is set if the broker returned it as unroutable.
	Returned bool
}

// Transaction is what a client has asked to commit.
type Transaction struct {
	Commit   *Request
	Messages []*Message
	Settled  []*Delivery
}

// Ending is the reason why a channel or a consumer ended.
type Ending int

// The endings.
const (
	Open      Ending = iota
	Cancelled        // basic.cancel by the client
	Revoked          // basic.cancel by the broker
	Closed           // by the client, or by an error that the client caused; the client read all frames
	Crashed          // the client closed its socket
	Lost             // the broker closed the connection, or the connection failed
)

// Connection is a client's connection.
type Connection struct {
	Node int
	// STOMP is false for AMQP.
	STOMP bool
	// AMQP10 is that of the client.
	AMQP10 string
	// Restricted is set if it belongs to the user whose credentials the schedule changes.
	Restricted bool
	// Error is the reason that the broker gave for closing it.
	Error string
	// End spans from the earliest time at which the broker may have seen the connection end to the time at
	// which the client saw it end.
	End Span
}

// Block lasts from connection.blocked until connection.unblocked, the next reason, or the end of the connection.
type Block struct {
	*Connection
	Span
	Reason string
}

// Detach is an AMQP 1.0 link that the broker has accepted and later ended. Its span is the link's lifetime.
type Detach struct {
	*Connection
	Span
	// At most one of Exchange and Queue is set.
	Exchange, Queue  string
	Condition, Error string
}

// Channel is an AMQP channel, the only channel of a STOMP or AMQP 1.0 connection, or a consumer's AMQP 1.0 link.
type Channel struct {
	*Connection
	ID            int
	Transactional bool
	Opened        Time
	End           Span
	Ending        Ending
}

// Consumer lasts from basic.consume to its cancellation or the end of its channel.
type Consumer struct {
	Start *Request
	// Prefetch is the limit that held during the consumer's whole life: 0 for none, -1 if it changed or was shared.
	Prefetch int
	// GlobalPrefetch is set if its channel had a global prefetch count.
	GlobalPrefetch bool
	// Credited lists the periods in which an AMQP 1.0 client saw unused credit.
	Credited []Span
	End      Span
	Ending   Ending
}

// Death is an entry of the x-death header.
type Death struct {
	Queue, Reason string
	Count         int
}

// Delivery is a message that a client received.
type Delivery struct {
	// Message is -1 if the body or a property differs from those that were published.
	Message int
	// Deaths are in the order of the header: the latest is first.
	Deaths      []Death
	Redelivered bool
	At          Time
	// Request is the basic.get or the basic.consume. Consumer is nil for the former.
	Request  *Request
	Consumer *Consumer
	// Settlement is Hold until the client has sent a settlement or, in a transaction, until it has sent
	// tx.commit. A no-ack delivery is recorded as Ack when it arrives.
	Settlement ops.Settlement
	SettledAt  Time
	// CommittedAt is the time of tx.commit-ok or of the confirmation of the settlement, or 0.
	CommittedAt Time
	// SettledByBroker is set once the broker has responded to an outcome in the settle mode second.
	SettledByBroker bool
	// DeliveryCount is the header x-delivery-count. HasCounts is set if the queue adds such headers.
	DeliveryCount int64
	HasCounts     bool
	// HeaderCount is the delivery-count of AMQP 1.0. It is nil in other protocols.
	HeaderCount *uint64
	// Mark is the annotation that the client adds if it returns or rejects the message, or 0. Later deliveries have higher ones.
	Mark int
	// SeenMark is the annotation that the message had, or 0. It is nil in STOMP.
	SeenMark *int
}

// Tail is a live tail, with the messages that it has shown.
type Tail struct {
	ops.Step
	Messages []TailMessage
}

// TailMessage is a message in a Tail.
type TailMessage struct {
	// Message is -1 if no such message was published.
	Message  int
	Position uint64
	HasBCC   bool
}

// Listing records how many times a channel or its connection appeared in a list from the HTTP API.
type Listing struct {
	Span
	List    string
	Channel *Channel
	Times   int
}

// Depth is what the HTTP API reported about a queue.
type Depth struct {
	Span
	Queue              string
	Ready, Unacked     int
	Removals           *Removals // nil if the API reported none
	Name               string    // as the broker knows the queue
	Durable, Exclusive bool
	Arguments          ops.Table
	KeptExpired        *int // the expired messages that the trash had afterwards; nil if that is unknown
}

// Removals holds the counters of a queue.
type Removals struct {
	Enqueued, Present int
	Reasons           map[string]int
}

// Loss is a command's report that a queue has dropped messages. It precedes the Depths.
type Loss struct{ Command, Queue, Reason string }

// Fault is an injected fault. Its span lasts from the injection until the cluster is healthy again.
type Fault struct {
	fault.Fault
	Span
	// NodeNumber is the node that Fault.Node stood for, in the numbering of Connection.Node.
	NodeNumber int
	// LosesData is set if committed entries may be lost.
	LosesData bool
}
