package meta

import (
	"cmp"
	"slices"

	"warren/internal/fields"
	"warren/mq"
	"warren/mq/queuearg"
)

// This file creates the entries of the trash while an operation is applied.

// policyEntriesMax is how many entries of policies a vhost has. The leaders need one only until its queues comply.
const policyEntriesMax = 64

// Unrecoverable is an operation that keeps what the preceding Count operations remove out of the trash.
type Unrecoverable struct{ Count uint64 }

func (Unrecoverable) code() opcode { return opUnrecoverable }

func (o Unrecoverable) layout(c *fields.Codec) Op {
	c.Uint(&o.Count)
	return o
}

// findUnrecoverable reports for each operation whether an Unrecoverable covers it. The result is nil if none does.
func findUnrecoverable(ops []Op) (covered []bool) {
	for end, op := range ops {
		u, ok := op.(Unrecoverable)
		if !ok {
			continue
		}

		if covered == nil {
			covered = make([]bool, len(ops))
		}
		for i := end - int(min(u.Count, uint64(end))); i < end; i++ {
			covered[i] = true
		}
	}
	return covered
}

// MayTrash reports whether an operation can create an entry of the trash.
func MayTrash(op Op) bool {
	switch op.(type) {
	case QueueDelete, QueueDeleteIf, ExchangeDelete, VHostDelete, PolicySet, PolicyClear, QueueChange:
		return true
	}
	return false
}

// MayTrash is like the function MayTrash, but false for the deletion of a queue that leaves nothing, such as an exclusive one.
func (v *View) MayTrash(op Op) bool {
	deletion, isDeletion := op.(QueueDelete)
	if !isDeletion {
		return MayTrash(op)
	}

	q := v.Queue(deletion.VHost, deletion.Name)
	if deletion.IfID != 0 {
		q = v.QueueByID(deletion.IfID)
	}
	return q != nil && q.IsKeptOnDeletion()
}

// trashRecorder collects what one operation removes, including the exchanges that are auto-deleted as a result.
type trashRecorder struct {
	entry TrashEntry

	before, after []Op // the definitions of a vhost that precede and follow its topology
	exchanges     []*Exchange
	queues        []*Queue // the deleted ones, or those whose limits were tightened
	bindings      []*Binding
}

// applyAndRecord applies an operation with its cascades, and creates its entry of the trash, if any.
func (s *State) applyAndRecord(op Op, isUnrecoverable bool) Result {
	s.recorder = s.newRecorder(op)
	result := s.apply(op)
	s.autoDeleteExchanges()

	r := s.recorder
	s.recorder = nil
	switch {
	case r == nil || result.Err != nil:
	case !r.entry.IsDeletion():
		s.recordPolicy(r, isUnrecoverable)
	case result.Value != true:
	case !isUnrecoverable:
		s.recordDeletion(r)
	case r.entry.Kind == TrashedVHost:
		for _, e := range s.trashOfVHost(r.entry.VHost, r.entry.VHostVersion) {
			s.removeTrash(e)
		}
	}
	return result
}

// newRecorder returns nil for an operation that leaves nothing in the trash.
func (s *State) newRecorder(op Op) *trashRecorder {
	if !MayTrash(op) || trashRetentionMs(s.settings.tree) == 0 {
		return nil
	}

	switch op := op.(type) {
	case QueueDelete:
		q := s.queueToDelete(op)
		if op.Name == "" { // only a leader omits it
			return s.newQueueRecorder(q, kindOfLeadersDeletion(q))
		}
		return s.newQueueRecorder(q, TrashedQueue)
	case QueueDeleteIf:
		q := s.queueByID(op.ID)
		return s.newQueueRecorder(q, kindOfLeadersDeletion(q))
	case ExchangeDelete:
		if x, ok := s.exchanges.get(nameKey(op.VHost, op.Name)); ok && x.Durable {
			return s.newRecorderOf(TrashedExchange, op.VHost, op.Name)
		}
	case VHostDelete:
		r := s.newRecorderOf(TrashedVHost, op.Name, op.Name)
		r.before, r.after = s.listVHostDefinitions(op.Name)
		return r
	case QueueChange:
		return s.newQueueRecorder(s.queueByID(op.ID), TrashedByChange)
	case PolicySet:
		return s.newRecorderOf(TrashedByPolicy, op.VHost, op.Name)
	case PolicyClear:
		return s.newRecorderOf(TrashedByPolicy, op.VHost, op.Name)
	}
	return nil
}

// kindOfLeadersDeletion returns why a queue's leader has deleted it. If a client asked for that, TrashAmend follows.
func kindOfLeadersDeletion(q *Queue) TrashKind {
	switch {
	case q != nil && q.AutoDelete:
		return TrashedAutoDeletedQueue
	case q != nil && q.expiresMs() >= 0:
		return TrashedExpiredQueue
	}
	return TrashedQueue
}

func (s *State) newQueueRecorder(q *Queue, kind TrashKind) *trashRecorder {
	if q == nil || q.Role != ClientQueue || !q.IsKeptOnDeletion() {
		return nil
	}
	return s.newRecorderOf(kind, q.VHost, q.Name)
}

func (s *State) newRecorderOf(kind TrashKind, vhost, name string) *trashRecorder {
	return &trashRecorder{entry: TrashEntry{
		Kind:         kind,
		Serial:       s.opSerial,
		AtMs:         s.nowMs,
		Author:       s.author,
		VHost:        vhost,
		Name:         name,
		VHostVersion: s.vhostVersion(vhost),
	}}
}

// IsKeptOnDeletion reports whether the trash keeps the messages of the queue when it is deleted.
func (q *Queue) IsKeptOnDeletion() bool {
	return q.Owner == 0 && (q.Role == ClientQueue || q.Role == RoleDelayed)
}

// listVHostDefinitions returns the operations that recreate a vhost, apart from its topology. Links come last, because
// they would declare what they miss.
func (s *State) listVHostDefinitions(name string) (before, after []Op) {
	vhost, ok := s.vhosts.get([]byte(name))
	if !ok {
		return nil, nil
	}

	before = append(before, VHostPut(*vhost))
	if limits, ok := s.settings.get([]byte(VHostLimitsSetting(name))); ok {
		before = append(before, SettingPut(*limits))
	}
	for _, operator := range []bool{false, true} {
		for p := range s.policies.values(policyPrefix(name, operator)) {
			before = append(before, PolicySet{*p})
		}
	}
	if _, traced := s.tracing.get([]byte(name)); traced {
		before = append(before, TracingSet{VHost: name, On: true})
	}

	// Clients get access only when their queues exist, and to a topic exchange only when its restrictions do.
	for p := range s.topicPermissions.values(nil) {
		if p.VHost == name {
			after = append(after, TopicPermissionSet(*p))
		}
	}
	for p := range s.permissions.values(nil) {
		if p.VHost == name {
			after = append(after, PermissionSet(*p))
		}
	}
	for p := range s.parameters.values(nil) {
		if p.VHost == name {
			after = append(after, ParameterSet{*p})
		}
	}
	return before, after
}

func (r *trashRecorder) noteDeletedQueue(q *Queue) {
	if r != nil && q.Owner == 0 {
		r.queues = append(r.queues, q)
	}
}

func (r *trashRecorder) noteDeletedExchange(x *Exchange) {
	if r != nil {
		r.exchanges = append(r.exchanges, x)
	}
}

func (r *trashRecorder) noteDeletedBinding(b *Binding) {
	if r != nil {
		r.bindings = append(r.bindings, b)
	}
}

func (r *trashRecorder) noteChangedQueue(old, next *Queue) {
	if r == nil || !next.IsKeptOnDeletion() {
		return
	}

	oldArgs, nextArgs := old.EffectiveArgs(), next.EffectiveArgs()
	exhaustsMessages := r.entry.Kind == TrashedByChange && HasLowerDeliveryLimit(oldArgs, nextArgs)
	if exhaustsMessages || HasTighterLimits(oldArgs, nextArgs) {
		r.queues = append(r.queues, next)
	}
}

// HasTighterLimits reports whether a queue with the arguments next may drop messages that it could hold with old.
func HasTighterLimits(old, next mq.Table) bool {
	oldOverflow, _ := old.String("x-overflow")
	nextOverflow, _ := next.String("x-overflow")

	for _, key := range [...]string{"x-max-length", queuearg.MaxBytes} {
		oldLimit, wasLimited := old.Int(key)
		nextLimit, isLimited := next.Int(key)
		if isLimited && (!wasLimited || nextLimit < oldLimit || nextOverflow != oldOverflow) {
			return true
		}
	}

	oldAgeMs, nextAgeMs := maxAgeMs(old), maxAgeMs(next)
	return nextAgeMs > 0 && (oldAgeMs == 0 || nextAgeMs < oldAgeMs)
}

// maxAgeMs returns the age at which a stream drops messages, or 0.
func maxAgeMs(args mq.Table) int64 {
	age, _ := args.String(queuearg.MaxAge)
	ms, _ := queuearg.ParseAge(age)
	return ms
}

func (s *State) recordDeletion(r *trashRecorder) {
	s.absorbPartitions(r)
	for _, q := range r.queues {
		if q.IsKeptOnDeletion() {
			r.entry.Queues = append(r.entry.Queues, KeptQueue{ID: q.ID, Group: q.Group, Name: q.Name, Role: q.Role})
		}
	}

	r.entry.definitions = string(AppendOps(nil, slices.Concat(r.before, r.listTopology(), r.after)...))
	s.addTrash(new(r.entry))
}

// listTopology returns the operations that recreate the deleted exchanges, queues and bindings.
func (r *trashRecorder) listTopology() (ops []Op) {
	internalQueues := map[string]*Queue{}
	for _, q := range r.queues {
		if q.Role != ClientQueue && q.Role <= RoleDeduplication {
			internalQueues[q.Name] = q
		}
	}

	for _, x := range r.exchanges {
		declare := ExchangeDeclare{VHost: x.VHost, Name: x.Name, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Internal: x.Internal, Args: x.Args}
		isPredeclared := slices.ContainsFunc(PredeclaredExchanges(x.VHost), func(d ExchangeDeclare) bool { return d.Name == x.Name })

		switch q := internalQueues[x.Name]; {
		case isPredeclared:
		case q != nil:
			ops = append(ops, ExchangeDeclareWithQueue{ExchangeDeclare: declare, Role: q.Role, Group: q.Group})
		default:
			ops = append(ops, declare)
		}
	}

	for _, q := range r.queues {
		if q.Role != ClientQueue {
			continue
		}

		ops = append(ops, QueueDeclare{VHost: q.VHost, Name: q.Name, Durable: q.Durable, AutoDelete: q.AutoDelete, Args: q.Args, Group: q.Group})
		if q.IsPaused() {
			ops = append(ops, QueuePause{VHost: q.VHost, Name: q.Name, Paused: true})
		}
		ops = append(ops, q.AcceptFormerOps()...)
	}

	for _, b := range r.bindings {
		ops = append(ops, Bind{*b})
	}
	return ops
}

func (s *State) recordPolicy(r *trashRecorder, isUnrecoverable bool) {
	if len(r.queues) == 0 {
		return
	}

	for _, q := range r.queues {
		r.entry.Queues = append(r.entry.Queues, KeptQueue{ID: q.ID})
	}
	r.entry.Ended = isUnrecoverable

	// A queue needs only the entry of its latest change.
	if earlier, ok := s.trashIndex.get(changeTrashKey(r.queues[0].ID)); ok && r.entry.Kind == TrashedByChange {
		s.removeTrash(earlier)
	}
	s.addTrash(new(r.entry))

	if all := s.trashIndex.list(policyTrashPrefix(r.entry.VHost)); len(all) > policyEntriesMax {
		s.removeTrash(all[0])
	}
}

func (s *State) addTrash(e *TrashEntry) {
	slices.SortFunc(e.Queues, func(a, b KeptQueue) int { return cmp.Compare(a.ID, b.ID) })

	for e.ID = mq.TrashIDOf(e.Serial); s.trashEntry(e.ID) != nil; {
		e.ID = mq.TrashIDOf(uint64(e.ID) + 1)
	}
	s.putTrash(e)
}
