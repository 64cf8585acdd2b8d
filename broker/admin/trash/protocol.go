package trash

import (
	"math"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// CallList is the call of the action List, and ReportCalls has those of the others. Their route names a queue.
var (
	CallList    = newCall(List, (*Page).layout)
	ReportCalls = map[Action]remote.Call[Request, Report]{
		Observe: newCall(Observe, (*Report).layout),
		Inspect: newCall(Inspect, (*Report).layout),
		Recall:  newCall(Recall, (*Report).layout),
		Erase:   newCall(Erase, (*Report).layout),
		Take:    newCall(Take, (*Report).layout),
	}
)

func newCall[Response any](action Action, response fields.Layout[Response]) remote.Call[Request, Response] {
	request := func(r *Request, c *fields.Codec) {
		r.Action = action // r is the call's own copy
		r.layout(c)
	}
	return remote.New(peer.KindTrash.Variant(byte(action)), request, response)
}

// Respond responds to any of the ReportCalls.
func Respond(a peer.Request, r *Report) { a.OK(ReportCalls[Observe], *r) }

// Action is what a Request asks of a group's leader.
type Action uint8

// The values of Action.
const (
	List    Action = iota // the sets from the queue on that Selection.Entry needs, or all if that is 0
	Observe               // only reports
	Inspect               // measures the Selection
	Recall                // starts an undo or a replay of the Selection, unless the queue has one in progress
	Erase                 // erases a set, or the acknowledged messages up to the end of the period
	Take                  // removes fetched messages to the trash; only if meta.View.KeepsGivenUp
)

// Selection names kept messages of a queue: a set in the trash, or those that were acknowledged in a period.
type Selection struct {
	Entry   mq.TrashID
	IsAcked bool
	Period  queue.Period
	// Among, unless it is nil, limits the messages of the period. It needs meta.LevelByHeader.
	Among *queue.SeqSet
}

// Request is a request about the kept messages of a group.
type Request struct {
	Action    Action
	Index     uint64 // the leader's View must have at least this index
	Selection Selection

	// For Inspect.
	ChecksTTL  bool
	QueueTTLMs int64 // of the destination; negative if it has none
	// The limits of a stream, as in arguments.StreamSettings.
	StreamMaxBytes, StreamMaxAgeMs int64

	// For Recall.
	Recall      uint64     // its ID
	VHost, Name string     // of the source
	Into        mq.QueueID // 0 sends the messages of a set where they were going

	// For Erase.
	SparesUndo bool

	// For Take.
	Taking Taking
}

// Taking names messages that an operator has fetched in order to remove them.
type Taking struct {
	Author string
	Reason mq.Removal // mq.Acknowledged or mq.Discarded
	Seqs   []mq.Seq
}

func (t *Taking) layout(c *fields.Codec) {
	discards := t.Reason == mq.Discarded
	c.Text(&t.Author)
	c.Bool(&discards)
	c.Uints(&t.Seqs)

	t.Reason = mq.Acknowledged
	if discards {
		t.Reason = mq.Discarded
	}
}

func (r *Request) layout(c *fields.Codec) {
	c.Uint(&r.Index)
	c.Uint(&r.Selection.Entry)
	c.Bool(&r.Selection.IsAcked)
	r.Selection.Period.Layout(c)

	c.Bool(&r.ChecksTTL)
	c.Int(&r.QueueTTLMs, &r.StreamMaxBytes, &r.StreamMaxAgeMs)

	c.Uint(&r.Recall)
	c.Text(&r.VHost, &r.Name)
	c.Uint(&r.Into)

	c.Bool(&r.SparesUndo)
	if r.Action == Take {
		r.Taking.layout(c)
	}
	if c.Follows(r.Selection.Among != nil) {
		c.Target(&r.Selection.Among, (*queue.SeqSet).Layout)
	}
}

// PendingEntry is the Entry of an empty Set that stands for the sets which a deleted queue may still get.
const PendingEntry mq.TrashID = math.MaxUint64

// Size is the amount of some messages. The bytes are estimates if they are on disk.
type Size struct {
	Messages    uint64
	BodyBytes   int64
	StoredBytes int64 // with their properties
}

func (s *Size) layout(c *fields.Codec) {
	c.Uint(&s.Messages)
	c.Int(&s.BodyBytes, &s.StoredBytes)
}

func (s *Size) add(other Size) {
	s.Messages += other.Messages
	s.BodyBytes += other.BodyBytes
	s.StoredBytes += other.StoredBytes
}

// Set describes the messages that one queue has in one entry of the trash.
type Set struct {
	Queue mq.QueueID
	Group mq.GroupID
	queue.Trashing
	AtMs, SinceMs int64 // see queue.TrashedSet
	Size
	IsUndoing bool
	// JoinedInto is the stream to which an undo has begun to append the messages, or 0. The undo may have stopped.
	JoinedInto mq.QueueID
}

func (s *Set) layout(c *fields.Codec) {
	c.Uint(&s.Queue)
	c.Uint(&s.Group)
	s.Trashing.Layout(c)
	c.Int(&s.AtMs)
	s.Size.layout(c)
	c.Bool(&s.IsUndoing)
	c.Uint(&s.JoinedInto)
	if s.Cause.Recurs() {
		c.Int(&s.SinceMs)
	}
}

// Page is a part of a group's sets.
type Page struct {
	Sets []Set
	Next mq.QueueID // the queue with which the next page begins, or 0 after the last
}

func (page *Page) layout(c *fields.Codec) {
	c.Uint(&page.Next)
	c.ToEnd(&page.Sets, (*Set).layout)
}

// TTLEffect is what a TTL would do to kept messages that return.
type TTLEffect uint8

// The values of TTLEffect.
const (
	TTLHarmless  TTLEffect = iota
	TTLPassed              // some have outlived the TTL that they had, and one still applies
	TTLShortened           // the destination has a TTL that would drop some earlier than their own
)

// Progress is the state of a queue's latest recall.
type Progress struct {
	ID          uint64
	Total, Sent uint64
	IsRunning   bool
}

// Report describes one queue.
type Report struct {
	Ready, ReadyBytes uint64
	Recall            Progress

	// Selected is what Inspect has measured, or what Erase has erased.
	Selected Size

	// Only Inspect sets these.
	Period queue.Period // in which the selected messages were acknowledged
	TTL    TTLEffect

	Stream StreamReport // what a stream group reports, apart from the size of an erasure
}

// StreamReport describes one stream. Only Inspect sets more than Bytes.
type StreamReport struct {
	Bytes int64

	KeepsOffsets bool       // the selected messages can return to their offsets
	Excess       uint64     // how many messages the limits would drop after that
	LaterEntry   mq.TrashID // they could return to their offsets after the undo of later entries, beginning with this
}

func (r *Report) layout(c *fields.Codec) {
	c.Uint(&r.Ready, &r.ReadyBytes, &r.Recall.ID, &r.Recall.Total, &r.Recall.Sent)
	c.Bool(&r.Recall.IsRunning)
	r.Selected.layout(c)
	r.Period.Layout(c)
	c.Byte(&r.TTL)

	c.Int(&r.Stream.Bytes)
	c.Bool(&r.Stream.KeepsOffsets)
	c.Uint(&r.Stream.Excess)
	c.Uint(&r.Stream.LaterEntry)
}
