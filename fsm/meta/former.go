package meta

import (
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// After a change, a queue also accepts its former declarations, so that old and new programs can run side by side. They
// affect only the reply to a redeclaration. No two of them are equivalent, and none is equivalent to the present one.

// FormerMax is the number of former declarations that a queue can have.
const FormerMax = 16

// Operations on former declarations. They may be repeated.
type (
	// QueueAccept replaces the former declarations of a queue. Without any, it finishes the queue's changes.
	QueueAccept struct {
		VHost, Name string
		Former      []mq.FormerDeclaration
	}

	// QueueUseFormer records that a client has declared a queue with a former declaration.
	QueueUseFormer struct {
		ID      mq.QueueID
		Durable bool
		Args    mq.Table
		AtMs    int64
	}
)

func (QueueAccept) code() opcode    { return opQueueAccept }
func (QueueUseFormer) code() opcode { return opQueueUseFormer }

func (o QueueAccept) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Name)
	c.List(&o.Former, formerLayout)
	return o
}

func (o QueueUseFormer) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	c.Bool(&o.Durable)
	tableLayout(&o.Args, c)
	c.Int(&o.AtMs)
	return o
}

func formerLayout(f *mq.FormerDeclaration, c *fields.Codec) {
	c.Bool(&f.Durable)
	tableLayout(&f.Args, c)
	c.Int(&f.ReplacedMs, &f.LastUsedMs)
}

// FindFormer returns the position in Former of the declaration that is equivalent to the given one, or -1.
func (q *Queue) FindFormer(durable bool, args mq.Table, level int) int {
	return slices.IndexFunc(q.Former, func(f mq.FormerDeclaration) bool {
		return f.Durable == durable && q.checkArgsEquivalent(f.Args, args, level) == nil
	})
}

// FormerAfterChange returns the former declarations that q has once it is declared like next.
func (q *Queue) FormerAfterChange(next *Queue, nowMs int64, level int) []mq.FormerDeclaration {
	replaced := mq.FormerDeclaration{Durable: q.Durable, Args: q.Args, ReplacedMs: nowMs}
	return next.withoutPresentDeclaration(append(slices.Clip(q.Former), replaced), level)
}

// withoutPresentDeclaration returns a new list of the declarations that are not equivalent to the present one of q.
func (q *Queue) withoutPresentDeclaration(all []mq.FormerDeclaration, level int) (others []mq.FormerDeclaration) {
	for _, f := range all {
		if f.Durable != q.Durable || q.checkArgsEquivalent(q.Args, f.Args, level) != nil {
			others = append(others, f)
		}
	}
	return others
}

// CheckFormerCount refuses a record that has too many former declarations.
func (q *Queue) CheckFormerCount() *mq.Error {
	if len(q.Former) <= FormerMax {
		return nil
	}
	return mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' can accept at most %d former declarations: finish its changes first, with change_queue --finish",
		q.Name, q.VHost, FormerMax)
}

// AcceptFormerOps returns the operations that give a recreated queue the former declarations of q.
func (q *Queue) AcceptFormerOps() []Op {
	if len(q.Former) == 0 {
		return nil
	}
	return []Op{QueueAccept{VHost: q.VHost, Name: q.Name, Former: q.Former}}
}

func (s *State) queueAccept(op QueueAccept) Result {
	q, ok := s.queues.get(nameKey(op.VHost, op.Name))
	if !ok {
		return errResult(NoQueue(op.VHost, op.Name))
	}

	next := *q
	next.Former = nil
	for _, f := range q.withoutPresentDeclaration(op.Former, s.level()) {
		if next.FindFormer(f.Durable, f.Args, s.level()) < 0 {
			next.Former = append(next.Former, f)
		}
	}
	if err := next.CheckFormerCount(); err != nil {
		return errResult(err)
	}

	s.indexQueue(&next)
	return Result{}
}

func (s *State) queueUseFormer(op QueueUseFormer) Result {
	q := s.queueByID(op.ID)
	if q == nil {
		return Result{}
	}
	i := q.FindFormer(op.Durable, op.Args, s.level())
	if i < 0 {
		return Result{}
	}

	next := *q
	next.Former = slices.Clone(q.Former)
	next.Former[i].LastUsedMs = op.AtMs
	s.indexQueue(&next)
	return Result{}
}

// changingQueues returns the queues that have former declarations. Snapshots store those in a separate table.
func (v *View) changingQueues() (queues []*Queue) {
	for q := range valuesOf(&v.queues, nil) {
		if len(q.Former) > 0 {
			queues = append(queues, q)
		}
	}
	return queues
}

func (q *Queue) formerLayout(c *fields.Codec) { c.List(&q.Former, formerLayout) }

func (s *State) restoreChanging(d *fields.Reader) {
	s.restoreQueueFields(d, (*Queue).formerLayout, func(q *Queue) bool { return len(q.Former) > 0 })
}
