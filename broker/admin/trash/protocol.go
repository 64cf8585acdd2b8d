package trash

import (
	"math"

	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// This file defines the bodies of peer.CallTrash, which follow the ID of a queue.

// Action is what a Request asks of a group's leader.
type Action uint8

// The response to List is a Page. That to all others is a Report.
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

func (t *Taking) appendTo(b []byte) []byte {
	b = fields.AppendBool(fields.AppendString(b, t.Author), t.Reason == mq.Discarded)
	b = fields.AppendUint(b, uint64(len(t.Seqs)))
	for _, seq := range t.Seqs {
		b = fields.AppendUint(b, uint64(seq))
	}
	return b
}

func readTaking(p *fields.Reader) Taking {
	t := Taking{Author: p.Text(), Reason: mq.Acknowledged}
	if p.Bool() {
		t.Reason = mq.Discarded
	}
	for range p.Count() {
		t.Seqs = append(t.Seqs, mq.Seq(p.Uint()))
	}
	return t
}

func (r *Request) appendTo(b []byte) []byte {
	b = fields.AppendUint(fields.AppendUint(b, uint64(r.Action)), r.Index)
	b = fields.AppendBool(fields.AppendUint(b, uint64(r.Selection.Entry)), r.Selection.IsAcked)
	b = appendPeriod(b, r.Selection.Period)
	b = fields.AppendInt(fields.AppendBool(b, r.ChecksTTL), r.QueueTTLMs)
	b = fields.AppendInt(fields.AppendInt(b, r.StreamMaxBytes), r.StreamMaxAgeMs)
	b = fields.AppendString(fields.AppendString(fields.AppendUint(b, r.Recall), r.VHost), r.Name)
	b = fields.AppendBool(fields.AppendUint(b, uint64(r.Into)), r.SparesUndo)
	if r.Action == Take {
		b = r.Taking.appendTo(b)
	}
	return b
}

// ReadRequest decodes a Request.
func ReadRequest(p *fields.Reader) Request {
	r := Request{
		Action:     Action(p.UpTo(uint64(Take))),
		Index:      p.Uint(),
		Selection:  Selection{Entry: mq.TrashID(p.Uint()), IsAcked: p.Bool(), Period: readPeriod(p)},
		ChecksTTL:  p.Bool(),
		QueueTTLMs: p.Int(),

		StreamMaxBytes: p.Int(),
		StreamMaxAgeMs: p.Int(),

		Recall:     p.Uint(),
		VHost:      p.Text(),
		Name:       p.Text(),
		Into:       mq.QueueID(p.Uint()),
		SparesUndo: p.Bool(),
	}
	if r.Action == Take {
		r.Taking = readTaking(p)
	}
	return r
}

// PendingEntry is the Entry of an empty Set that stands for the sets which a deleted queue may still get.
const PendingEntry mq.TrashID = math.MaxUint64

// Size is the amount of some messages. The bytes are estimates if they are on disk.
type Size struct {
	Messages    uint64
	BodyBytes   int64
	StoredBytes int64 // with their properties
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

// Page is a part of a group's sets.
type Page struct {
	Sets []Set
	Next mq.QueueID // the queue with which the next page begins, or 0 after the last
}

// AppendTo encodes the page.
func (page *Page) AppendTo(b []byte) []byte {
	b = fields.AppendUint(b, uint64(page.Next))
	for i := range page.Sets {
		s := &page.Sets[i]
		b = s.Trashing.AppendTo(fields.AppendUint(fields.AppendUint(b, uint64(s.Queue)), uint64(s.Group)))
		b = fields.AppendBool(appendSize(fields.AppendInt(b, s.AtMs), s.Size), s.IsUndoing)
		b = fields.AppendUint(b, uint64(s.JoinedInto))
		if s.Cause.Recurs() {
			b = fields.AppendInt(b, s.SinceMs)
		}
	}
	return b
}

func readPage(p *fields.Reader) Page {
	page := Page{Next: mq.QueueID(p.Uint())}
	for p.More() {
		set := Set{
			Queue:     mq.QueueID(p.Uint()),
			Group:     mq.GroupID(p.Uint()),
			Trashing:  queue.ReadTrashing(p),
			AtMs:      p.Int(),
			Size:      readSize(p),
			IsUndoing: p.Bool(),

			JoinedInto: mq.QueueID(p.Uint()),
		}
		if set.Cause.Recurs() {
			set.SinceMs = p.Int()
		}
		page.Sets = append(page.Sets, set)
	}
	return page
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

func (r *StreamReport) appendTo(b []byte) []byte {
	b = fields.AppendBool(fields.AppendInt(b, r.Bytes), r.KeepsOffsets)
	return fields.AppendUint(fields.AppendUint(b, r.Excess), uint64(r.LaterEntry))
}

func readStreamReport(p *fields.Reader) StreamReport {
	return StreamReport{Bytes: p.Int(), KeepsOffsets: p.Bool(), Excess: p.Uint(), LaterEntry: mq.TrashID(p.Uint())}
}

// AppendTo encodes the report.
func (r *Report) AppendTo(b []byte) []byte {
	for _, n := range [...]uint64{r.Ready, r.ReadyBytes, r.Recall.ID, r.Recall.Total, r.Recall.Sent} {
		b = fields.AppendUint(b, n)
	}
	b = appendSize(fields.AppendBool(b, r.Recall.IsRunning), r.Selected)
	return r.Stream.appendTo(append(appendPeriod(b, r.Period), byte(r.TTL)))
}

func readReport(p *fields.Reader) Report {
	return Report{
		Ready:      p.Uint(),
		ReadyBytes: p.Uint(),
		Recall:     Progress{ID: p.Uint(), Total: p.Uint(), Sent: p.Uint(), IsRunning: p.Bool()},
		Selected:   readSize(p),
		Period:     readPeriod(p),
		TTL:        TTLEffect(p.Byte()),
		Stream:     readStreamReport(p),
	}
}

func appendSize(b []byte, s Size) []byte {
	return fields.AppendInt(fields.AppendInt(fields.AppendUint(b, s.Messages), s.BodyBytes), s.StoredBytes)
}

func readSize(p *fields.Reader) Size {
	return Size{Messages: p.Uint(), BodyBytes: p.Int(), StoredBytes: p.Int()}
}

func appendPeriod(b []byte, p queue.Period) []byte {
	return fields.AppendInt(fields.AppendInt(b, p.FromMs), p.ToMs)
}

func readPeriod(p *fields.Reader) queue.Period { return queue.Period{FromMs: p.Int(), ToMs: p.Int()} }
