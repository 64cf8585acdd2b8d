package peer

import (
	"warren/broker/browse"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// The requests of operators to the leader of a queue. Their route names the queue.
var (
	// CallBrowse reads messages without changing the queue. It needs the route ToQueueLarge.
	CallBrowse = remote.New(KindBrowse, (*browse.Query).Layout, (*browse.Page).Layout)
	// CallTally is like CallBrowse, for a query with CountBy. It needs meta.LevelByHeader.
	CallTally = remote.New(KindTally, (*browse.Query).Layout, (*browse.Tally).Layout)
	// CallMove moves, copies or deletes messages, and returns the outcome of each. It may arrive twice.
	CallMove = remote.New(KindMove, (*Move).layout, fields.Raw)
	// CallDiscard is a CallMove that deletes messages to the trash.
	CallDiscard = remote.New(KindDiscard, (*Move).discardLayout, fields.Raw)

	// CallNextDue lists the messages of a delayed exchange by their due times.
	CallNextDue = remote.New(KindNextDue, fields.Nothing, fields.Many((*Delayed).layout))
	// CallScheduled is like CallNextDue, also for a client's queue, and with IDs. It needs meta.LevelSchedules. A request
	// that is not empty selects the message with that ID.
	CallScheduled = remote.New(KindScheduled, fields.Text[string], fields.Many((*Delayed).layoutWithID))
	// CallSendDelayed routes a delayed message early, and CallCancelDelayed deletes one. They report whether it was
	// still waiting.
	CallSendDelayed   = remote.New(KindSendDelayed, fields.Uint[mq.Seq], fields.Bool)
	CallCancelDelayed = remote.New(KindCancelDelayed, (*CancelDelayed).layout, fields.Bool)
)

// The requests of operators to the leader of a group.
var (
	// CallSift returns those of some queues that certainly have no message with a text. It needs meta.LevelManyQueues.
	CallSift = remote.New(KindSift, (*Sift).layout, fields.Many(fields.Uint[mq.QueueID]))
	// CallListWaiting lists the handovers of a vhost that wait for their destinations.
	CallListWaiting = remote.New(KindListWaiting, fields.Text[string], (*WaitingList).layout)
	// CallDropWaiting drops one slice of the handovers that wait for certain queues, and responds once that is committed.
	CallDropWaiting = remote.New(KindDropWaiting, (*DropWaiting).layout, (*Dropped).layout)
)

// SiftMax is the most queues in one Sift.
const SiftMax = 256

// Sift is the request of CallSift. The leader reads as much as for one browse.Page, so the shortest queues come first.
type Sift struct {
	Search string // see browse.Query
	Queues []mq.QueueID
}

func (s *Sift) layout(c *fields.Codec) {
	c.Text(&s.Search)
	c.Uints(&s.Queues)
	c.Require(len(s.Queues) <= SiftMax)
}

// MoveMax is the most messages in one Move.
const MoveMax = 256

// Move is the request of CallMove and CallDiscard.
type Move struct {
	ID       uint64
	Deletes  bool
	To       browse.Destination
	Seqs     []mq.Seq        // in ascending order
	Trashing *queue.Trashing // only for CallDiscard
}

func (m *Move) layout(c *fields.Codec) {
	c.Uint(&m.ID)
	c.Bool(&m.Deletes)
	m.To.Layout(c)
	c.ToEnd(&m.Seqs, fields.Ascending[mq.Seq](1))
	c.Require(len(m.Seqs) <= MoveMax)
}

func (m *Move) discardLayout(c *fields.Codec) {
	c.Target(&m.Trashing, (*queue.Trashing).Layout)
	m.layout(c)
}

// The outcome of each message in a response to CallMove.
const (
	MessageMoved   = iota // or copied, or deleted
	MessageGone           // the message had already left the queue
	MessageHeld           // not moved: a consumer holds the message, or it is already being transferred
	MessageRefused        // not moved: a destination queue is full
	MessageLost           // not moved: there is no destination queue
	MessageWaits          // the message is moved once a full destination queue accepts it
)

// Delayed is a scheduled message of a queue or a delayed exchange.
type Delayed struct {
	Seq        mq.Seq // identifies it in the exchange
	DueMs      int64  // wall clock, milliseconds since 1970
	Exchange   string // to which it was published
	RoutingKey string
	BodyBytes  uint64
	// ID and Recurrence are empty if the message has none.
	ID, Recurrence string
}

func (d *Delayed) layout(c *fields.Codec) {
	c.Uint(&d.Seq)
	c.Int(&d.DueMs)
	c.Text(&d.Exchange, &d.RoutingKey)
	c.Uint(&d.BodyBytes)
}

func (d *Delayed) layoutWithID(c *fields.Codec) {
	d.layout(c)
	c.Text(&d.ID, &d.Recurrence)
}

// CancelDelayed is the request of CallCancelDelayed.
type CancelDelayed struct {
	Seq      mq.Seq
	Trashing *queue.Trashing // nil unless the message is to be kept
}

func (r *CancelDelayed) layout(c *fields.Codec) {
	c.Uint(&r.Seq)
	optionalTrashing(&r.Trashing, c)
}

// WaitingList is the response to CallListWaiting.
type WaitingList struct {
	IsTruncated bool
	Entries     []Waiting
}

func (l *WaitingList) layout(c *fields.Codec) {
	c.Bool(&l.IsTruncated)
	c.ToEnd(&l.Entries, (*Waiting).layout)
}

// Waiting describes the messages of one source that wait for the same queues.
type Waiting struct {
	Address  []byte // an encoded address.Address, with those queues
	Messages uint64
	ForMs    int64
}

func (w *Waiting) layout(c *fields.Codec) {
	c.Bytes(&w.Address)
	c.Uint(&w.Messages)
	c.Int(&w.ForMs)
}

// DropEnd limits a drop to the handovers that were waiting at its start, so that it ends even if new ones keep arriving.
// The caller passes that of a response to its next request.
type DropEnd struct{ Term, LastOrder uint64 }

// DropWaiting is the request of CallDropWaiting.
type DropWaiting struct {
	DropEnd
	Queues   []mq.QueueID
	Trashing *queue.Trashing // nil unless the messages are to be kept
}

func (r *DropWaiting) layout(c *fields.Codec) {
	c.Uint(&r.Term, &r.LastOrder)
	c.Uints(&r.Queues)
	optionalTrashing(&r.Trashing, c)
}

// Dropped is the response to CallDropWaiting.
type Dropped struct {
	DropEnd
	Messages uint64
	HasMore  bool
}

func (r *Dropped) layout(c *fields.Codec) {
	c.Uint(&r.Term, &r.LastOrder, &r.Messages)
	c.Bool(&r.HasMore)
}
