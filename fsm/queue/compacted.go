package queue

import (
	"bytes"
	"errors"
	"slices"
	"strings"

	"warren/internal/fields"
	"warren/mq"
)

// A compacted queue is a sorted map: it has an Index, and at most one message for each key. A write consists of an
// enqueue and of the operation EnqueuedAs, which either attaches the new message to its key or removes it again. A
// write without content enqueues an empty message. Writes therefore share the ordering, the parts, the deduplication
// and the refusals of other messages, and each has a seq, which serves as its version.
//
// The outcomes of a batch are kept like its refusals, so a resent batch gets the same ones.

// Action is what a Write does. The values are stored in logs.
type Action uint8

const (
	Put          Action = iota // replaces the key's entry
	Update                     // replaces the header and due time of an existing key, and keeps its message
	Delete                     // removes the key
	DeletePrefix               // removes all keys that begin with Key
	// Rewrite replaces the key's message by a copy, and keeps its version. It must be Conditional.
	Rewrite
	// EndRewrite subtracts Write.Bytes from the queue's garbage.
	EndRewrite
)

// Write is a change to a compacted queue.
type Write struct {
	Action  Action
	Key     string
	Header  string
	DueMs   int64
	Content mq.Content // may be nil
	// Conditional makes the write a Conflict unless the key has IfVersion, which is 0 for an absent key.
	Conditional bool
	IfVersion   uint64
	// GuardKey, if set, makes the write WriteFenced unless that key has GuardVersion.
	GuardKey     string
	GuardVersion uint64
	// HandOver makes a Put or Delete publish the key's previous message to its exchange, instead of dropping it.
	HandOver bool
	// Bytes, for a Put, is the size beyond which the queue must not grow; 0 is unlimited.
	Bytes uint64
}

// Status is the result of a Write. The values are stored in snapshots.
type Status uint8

const (
	WriteDuplicate Status = iota // deduplication has discarded the write; such an outcome is not recorded
	WriteApplied
	WriteConflict
	WriteFenced
	WriteFull
)

// Outcome is the result of a Write.
type Outcome struct {
	Status     Status
	Version    uint64 // of the write, if it was applied
	Previous   Entry  // the key's entry before the write, without Key and Content
	HandedOver mq.Seq // the message whose handover the write has begun, or 0
}

// HandedOver reports that a write has begun the handover of a message.
type HandedOver struct {
	Queue mq.QueueID
	Seq   mq.Seq
}

// AppendWrite appends the operation that turns the previous one, which must enqueue w.Content or an empty message,
// into w. address is the address of the handover if w.HandOver is set.
//
//	uvarint len | ...: u8 action | key | header | varint due | bool content | bool conditional | uvarint version
//	                   | guard key | uvarint guard version | uvarint bytes | address
func AppendWrite(dst []byte, w *Write, address []byte) []byte {
	b := append(make([]byte, 0, 64+len(w.Key)+len(w.Header)+len(w.GuardKey)+len(address)), byte(w.Action))
	b = fields.AppendInt(fields.AppendString(fields.AppendString(b, w.Key), w.Header), w.DueMs)
	b = fields.AppendUint(fields.AppendBool(fields.AppendBool(b, w.Content != nil), w.Conditional), w.IfVersion)
	b = fields.AppendUint(fields.AppendUint(fields.AppendString(b, w.GuardKey), w.GuardVersion), w.Bytes)
	if w.HandOver {
		b = append(b, address...)
	}
	return fields.AppendBytes(append(dst, byte(EnqueuedAs)), b)
}

// Check returns an error if no replica would accept w.
func (w *Write) Check() error {
	if w.Action > EndRewrite || max(len(w.Key), len(w.GuardKey)) > EntryKeyBytesMax || len(w.Header) > HeaderBytesMax ||
		w.HandOver && w.Action != Put && w.Action != Delete || w.Action == Rewrite && !w.Conditional {
		return errWrite
	}
	return nil
}

var errWrite = errors.New("write to a compacted queue is malformed")

// loggedWrite is the payload of an EnqueuedAs.
type loggedWrite struct {
	Write
	hasContent bool
	address    []byte // aliases the entry
}

func parseWrite(b []byte) (w loggedWrite, err error) {
	p := fields.Read(b)
	w.Action, w.Key, w.Header, w.DueMs = Action(p.Byte()), p.Text(), p.Text(), p.Int()
	w.hasContent, w.Conditional, w.IfVersion = p.Bool(), p.Bool(), p.Uint()
	w.GuardKey, w.GuardVersion, w.Bytes = p.Text(), p.Uint(), p.Uint()
	if p.Err() != nil {
		return w, errWrite
	}
	w.address = p.Rest()
	w.HandOver = len(w.address) > 0
	return w, w.Check()
}

// applyEnqueuedAs applies a write, if the previous operation has enqueued its message, and appends its outcome.
func (s *State) applyEnqueuedAs(outcomes []byte, message uint32, payload []byte, enqueued []Enqueued, fx *Effects) []byte {
	if len(enqueued) != 1 {
		return outcomes
	}
	w, _ := parseWrite(payload)
	o := s.applyWrite(&w, &enqueued[0], fx)
	return appendOutcome(outcomes, message, &o)
}

// applyWrite applies the write whose message is m.
func (s *State) applyWrite(w *loggedWrite, m *Enqueued, fx *Effects) (o Outcome) {
	s.startCounting()
	q := s.mutableQueue(m.Queue)
	if !q.isCompacted() {
		q.ensureExtra().index = newIndex()
	}
	x := q.Index()
	previous := x.find(w.Key)
	if previous != nil {
		o.Previous = *previous
	}
	next := w.nextEntry(&o.Previous, m)
	if o.Status = x.checkWrite(w, previous, next); o.Status == WriteApplied {
		o.Version = uint64(m.Seq)
		o.HandedOver = s.changeIndex(q, w, previous, next, fx)
	}
	if o.Status != WriteApplied || next == nil || next.seq != m.Seq {
		s.dropMessage(q, m.Seq, len(m.Content), fx)
	}
	if q.count == 0 {
		x.garbage = 0 // no message pins it
	}
	return o
}

// nextEntry returns the entry that w gives its key, or nil.
func (w *loggedWrite) nextEntry(previous *Entry, m *Enqueued) *Entry {
	if w.Action != Put && w.Action != Update && w.Action != Rewrite {
		return nil
	}
	e := &Entry{Key: w.Key, Version: uint64(m.Seq), Header: w.Header, DueMs: w.DueMs, HandedOver: previous.HandedOver}
	if w.HandOver && previous.seq != 0 {
		e.HandedOver = previous.seq
	}
	switch {
	case w.Action == Update:
		e.seq, e.ContentBytes = previous.seq, previous.ContentBytes
	case w.hasContent:
		e.seq, e.ContentBytes = m.Seq, len(m.Content)
	}
	if w.Action == Rewrite {
		e.Version, e.Header, e.DueMs = previous.Version, previous.Header, previous.DueMs
	}
	return e
}

func (x *Index) checkWrite(w *loggedWrite, previous, next *Entry) Status {
	switch {
	case w.GuardKey != "" && x.versionOf(w.GuardKey) != w.GuardVersion:
		return WriteFenced
	case previous == nil && (w.Conditional && w.IfVersion != 0 || w.Action == Update || w.Action == Rewrite),
		previous != nil && w.Conditional && w.IfVersion != previous.Version:
		return WriteConflict
	case w.Action == Put && w.Bytes > 0 && next.size() > previous.size() && x.bytes+next.size()-previous.size() > w.Bytes:
		return WriteFull
	}
	return WriteApplied
}

// changeIndex carries out a write that has passed its checks. It returns the message that it hands over, or 0.
func (s *State) changeIndex(q *Queue, w *loggedWrite, previous, next *Entry, fx *Effects) mq.Seq {
	x := q.Index()
	switch {
	case w.Action == EndRewrite:
		x.garbage -= min(x.garbage, w.Bytes)
		return 0
	case w.Action == DeletePrefix:
		s.deletePrefix(q, w.Key, fx)
		return 0
	case previous == nil && next == nil:
		return 0
	}
	x.replace(previous, next)
	switch {
	case previous == nil || previous.seq == 0 || w.Action == Update:
	case w.Action == Rewrite: // not garbage: nothing older is left when the rewrite ends
		q.settle(previous.seq, previous.seq, &s.bitmaps, fx)
	case !w.HandOver:
		s.dropMessage(q, previous.seq, previous.ContentBytes, fx)
	default:
		// The key is freed and the handover begun in one step, so the message is published once. No leader has
		// decided anything, so the step is valid in any term.
		q.putHandover(Handover{Queue: q.id, Seq: previous.seq, Address: bytes.Clone(w.address), Turn: s.nextTurn()})
		x.garbage += uint64(entryOverhead + previous.ContentBytes)
		fx.HandedOver = append(fx.HandedOver, HandedOver{q.id, previous.seq})
		return previous.seq
	}
	return 0
}

func (s *State) deletePrefix(q *Queue, prefix string, fx *Effects) {
	var entries []*Entry
	for e := range q.Index().From(prefix) {
		if !strings.HasPrefix(e.Key, prefix) {
			break
		}
		entries = append(entries, e)
	}
	for _, e := range slices.Backward(entries) {
		q.Index().replace(e, nil)
		if e.seq != 0 {
			s.dropMessage(q, e.seq, e.ContentBytes, fx)
		}
	}
}

func (s *State) dropMessage(q *Queue, seq mq.Seq, contentBytes int, fx *Effects) {
	q.settle(seq, seq, &s.bitmaps, fx)
	q.Index().garbage += uint64(entryOverhead + contentBytes)
}

// appendOutcome appends the outcome of a batch's message.
func appendOutcome(dst []byte, message uint32, o *Outcome) []byte {
	dst = append(fields.AppendUint(dst, uint64(message)), byte(o.Status))
	return o.Previous.appendValue(fields.AppendUint(fields.AppendUint(dst, o.Version), uint64(o.HandedOver)))
}

// ReadOutcome decodes the next outcome of Result.Outcomes, and the index of its message in the batch.
func ReadOutcome(p *fields.Reader) (message uint32, o Outcome) {
	message = uint32(p.Uint())
	return message, Outcome{Status: Status(p.Byte()), Version: p.Uint(), HandedOver: mq.Seq(p.Uint()), Previous: readValue(p, "")}
}
