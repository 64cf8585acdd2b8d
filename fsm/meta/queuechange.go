package meta

import (
	"bytes"
	"fmt"
	"slices"
	"strings"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/queuearg"
)

// QueueChange replaces the arguments of a queue, and keeps its present declaration as a former one. The result's Value is
// false if the queue no longer has the arguments Was, from which the proposer has derived and validated Args. The
// operation may therefore arrive twice, or after another change.
//
// Nothing else in the metadata depends on the arguments: the type selects the policies, and cannot change. The queue's
// leader treats the new record like one with another policy.
type QueueChange struct {
	ID        mq.QueueID
	Was, Args mq.Table
	// MadeDurable is set if the same request has just made the queue durable. That step has kept the former declaration.
	MadeDurable bool
}

func (QueueChange) code() opcode { return opQueueChange }

func (o QueueChange) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	tableLayout(&o.Was, c)
	tableLayout(&o.Args, c)
	c.Bool(&o.MadeDurable)
	return o
}

func (s *State) queueChange(op QueueChange) Result {
	q := s.queueByID(op.ID)
	if q == nil || !bytes.Equal(appendTable(nil, q.Args), appendTable(nil, op.Was)) {
		return Result{Value: false}
	}

	next := *q
	next.Args = op.Args
	next.setPolicies(q.policies)
	if op.MadeDurable && q.hasOnlyBecomeDurable(s.level()) { // otherwise another change has come between, whose clients are running
		next.Former = next.withoutPresentDeclaration(q.Former, s.level())
	} else {
		next.Former = q.FormerAfterChange(&next, s.nowMs, s.level())
	}
	if err := next.CheckFormerCount(); err != nil {
		return errResult(err)
	}

	s.indexQueue(&next)
	s.recorder.noteChangedQueue(q, &next)
	s.noteFormerTTL(q, &next)
	s.emit(QueueChanged{&next})
	return Result{Value: true}
}

// hasOnlyBecomeDurable reports whether the latest change of q has made it durable, and nothing else.
func (q *Queue) hasOnlyBecomeDurable(level int) bool {
	return len(q.Former) > 0 && q.FindFormer(false, q.Args, level) == len(q.Former)-1
}

func (v *View) auditOfChange(op QueueChange) (a Audit, ok bool) {
	q := v.QueueByID(op.ID)
	if q == nil {
		return Audit{}, false
	}

	var texts []string
	for _, d := range CompareDeclarations(!op.MadeDurable, op.Was, true, op.Args) {
		texts = append(texts, d.String())
	}
	return Audit{Action: "queue.change", VHost: q.VHost, Name: q.Name, Detail: strings.Join(texts, ", ")}, true
}

// Difference is one difference between two declarations of a queue.
type Difference struct {
	Name     string // of an argument, or "durable"
	Old, New any    // nil if the argument is not set
}

// String returns the name with both values.
func (d Difference) String() string {
	return fmt.Sprintf("%s: %s -> %s", d.Name, formatSetting(d.Old), formatSetting(d.New))
}

func formatSetting(v any) string {
	switch v := v.(type) {
	case nil:
		return "not set"
	case string:
		return fmt.Sprintf("%q", v)
	}
	return fmt.Sprint(v)
}

// CompareDeclarations lists the differences between two declarations. It ignores the widths of numbers, and treats the
// types classic and quorum as equal.
func CompareDeclarations(wasDurable bool, was mq.Table, isDurable bool, args mq.Table) (differences []Difference) {
	if wasDurable != isDurable {
		differences = append(differences, Difference{Name: "durable", Old: wasDurable, New: isDurable})
	}

	was, _ = CutGiven(was)
	args, _ = CutGiven(args)
	var names []string
	for _, f := range slices.Concat(was, args) {
		names = append(names, f.Key)
	}
	slices.Sort(names)

	for _, name := range slices.Compact(names) {
		if checkArgEquivalent(name, "", was, args) == nil {
			continue
		}

		old, _ := was.Get(name)
		next, _ := args.Get(name)
		differences = append(differences, Difference{Name: name, Old: old, New: next})
	}
	return differences
}

// HasLowerDeliveryLimit reports whether a message can have failed too often for the arguments next, but not for old.
func HasLowerDeliveryLimit(old, next mq.Table) bool {
	oldLimit, nextLimit := queuearg.DeliveryLimitOf(old), queuearg.DeliveryLimitOf(next)
	return nextLimit >= 0 && (oldLimit < 0 || nextLimit < oldLimit)
}
