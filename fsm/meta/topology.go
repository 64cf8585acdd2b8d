package meta

import (
	"warren/internal/cow"
	"warren/internal/fields"
	"warren/mq"
)

// IfNamesFree is a condition that guards the next Count operations. It fails if the exchange or one of the
// queues exists.
type IfNamesFree struct {
	VHost, Exchange string
	Queues          []string
	Count           uint64
}

func (IfNamesFree) code() opcode           { return opIfNamesFree }
func (o IfNamesFree) guardedCount() uint64 { return o.Count }

func (o IfNamesFree) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Exchange)
	c.Texts(&o.Queues)
	c.Uint(&o.Count)
	return o
}

// NameTakenError returns the error for creating an exchange or queue that already exists.
func NameTakenError(kind, vhost, name string) *mq.Error {
	return mq.Errorf(mq.ResourceLocked, "%s '%s' in vhost '%s' already exists", kind, name, vhost)
}

func (s *State) ifNamesFree(op IfNamesFree) Result {
	if _, ok := s.exchanges.get(nameKey(op.VHost, op.Exchange)); ok {
		return errResult(NameTakenError("exchange", op.VHost, op.Exchange))
	}
	for _, name := range op.Queues {
		if _, ok := s.queues.get(nameKey(op.VHost, name)); ok {
			return errResult(NameTakenError("queue", op.VHost, name))
		}
	}
	return Result{}
}

// IfSameExchange is a condition that guards the next Count operations. It fails if the exchange exists with
// another Version.
type IfSameExchange struct {
	VHost, Name    string
	Version, Count uint64
}

func (IfSameExchange) code() opcode           { return opIfSameExchange }
func (o IfSameExchange) guardedCount() uint64 { return o.Count }

func (o IfSameExchange) layout(c *fields.Codec) Op {
	c.Text(&o.VHost, &o.Name)
	c.Uint(&o.Version, &o.Count)
	return o
}

func (s *State) ifSameExchange(op IfSameExchange) Result {
	if x, ok := s.exchanges.get(nameKey(op.VHost, op.Name)); ok && x.Version != op.Version {
		return errResult(mq.Errorf(mq.PreconditionFailed, "exchange '%s' in vhost '%s' changed during the operation: try again", op.Name, op.VHost))
	}
	return Result{}
}

func (s *State) exchangeDeclare(op ExchangeDeclare) Result {
	if err := checkName("exchange", op.Name); err != nil {
		return errResult(err)
	}
	if _, ok := s.vhosts.get([]byte(op.VHost)); !ok {
		return errResult(vhostNotFoundError(op.VHost))
	}
	if x, ok := s.exchanges.get(nameKey(op.VHost, op.Name)); ok {
		if err := x.CheckEquivalent(&op); err != nil {
			return errResult(err)
		}
		return Result{Value: false}
	}
	x := &Exchange{
		VHost: op.VHost, Name: op.Name, Type: op.Type,
		Durable: op.Durable, AutoDelete: op.AutoDelete, Internal: op.Internal,
		Args: op.Args, Version: s.opSerial, bindings: newBindingSet(),
	}
	x.setPolicies(s.policiesOf(x.VHost).match(ApplyToExchanges, x.Name))
	s.exchanges.put(nameKey(x.VHost, x.Name), x)
	return Result{Value: true}
}

func (s *State) exchangeDelete(op ExchangeDelete) Result {
	x, ok := s.exchanges.get(nameKey(op.VHost, op.Name))
	if !ok {
		return Result{Value: false}
	}
	if op.IfUnused && s.bindings.hasPrefix(sourcePrefix(op.VHost, op.Name)) {
		return errResult(mq.Errorf(mq.PreconditionFailed, "exchange '%s' in vhost '%s' in use", op.Name, op.VHost))
	}
	s.removeExchange(x)
	return Result{Value: true}
}

func (s *State) removeExchange(x *Exchange) {
	s.exchanges.delete(nameKey(x.VHost, x.Name))
	s.recordDeletedExchange(x)
	s.recorder.noteDeletedExchange(x)
	s.removeInternalQueue(x)
	for _, q := range x.fanoutQueues {
		s.removeQueue(q)
	}
	for _, b := range s.bindings.list(sourcePrefix(x.VHost, x.Name)) {
		s.removeBinding(b)
	}
	for _, b := range s.bindingsByDest.list(destinationPrefix(x.VHost, x.Name, true)) {
		s.removeBinding(b)
	}
}

func (s *State) queueDeclare(op QueueDeclare, id mq.QueueID) Result {
	if err := checkName("queue", op.Name); err != nil {
		return errResult(err)
	}
	if _, ok := s.vhosts.get([]byte(op.VHost)); !ok {
		return errResult(vhostNotFoundError(op.VHost))
	}
	if q, ok := s.queues.get(nameKey(op.VHost, op.Name)); ok {
		if err := q.CheckEquivalent(&op, s.level()); err != nil {
			return errResult(err)
		}
		return Result{Value: Declared{Queue: q}}
	}
	if err := s.checkPlacement(op.Group, op.Owner, DeclaresStream(op.Args)); err != nil {
		return errResult(err)
	}
	q := &Queue{
		ID: id, VHost: op.VHost, Name: op.Name,
		Durable: op.Durable, Exclusive: op.Exclusive, AutoDelete: op.AutoDelete,
		Args: op.Args, Group: op.Group, Owner: op.Owner, OwnerConn: op.OwnerConn,
	}
	q.setPolicies(s.policiesOf(q.VHost).match(KindOf(q.Args), q.Name))
	s.indexQueue(q)
	s.emit(QueueCreated{q})
	return Result{Value: Declared{Queue: q, Created: true}}
}

// checkPlacement verifies that a new queue's location exists: a live incarnation, or a group of the right
// kind (queues or streams).
func (s *State) checkPlacement(g mq.GroupID, owner mq.IncarnationID, stream bool) *mq.Error {
	switch {
	case g.Streams() && !stream:
		return mq.Errorf(mq.PreconditionFailed, "group %d holds only streams", g)
	case !g.Streams() && stream:
		return mq.Errorf(mq.PreconditionFailed, "group %d holds no streams", g)
	}
	if groupOwner, local := g.Local(); local || owner != 0 {
		if _, ok := s.incarnationIDs.get(numberKey(uint64(owner))); !ok || !local || groupOwner != owner {
			return &mq.Error{Code: mq.InternalError, Text: "the node's session has ended", ChannelOnly: true}
		}
		return nil
	}
	if _, ok := s.groups.get(numberKey(uint64(g))); !ok {
		err := mq.Errorf(mq.InternalError, "there is no queue group %d", g)
		err.ChannelOnly = true
		return err
	}
	return nil
}

func (s *State) indexQueue(q *Queue) {
	s.nameTable(q).put(queueKey(q), q)
	if q.Role == RoleFanout {
		s.listFanoutQueue(q, true)
	}
	cow.Of(&s.queueIDs).Put(s.edit, queueSetItem{id: q.ID, queue: q})
	cow.Of(&s.queueGroups).Put(s.edit, queueSetItem{q.Group, q.ID, q})
	if q.Leaving != nil {
		cow.Of(&s.relocatingQueues).Put(s.edit, queueSetItem{q.Group, q.ID, q})
	}
}

// nameTable returns the table that indexes q by name.
func (s *State) nameTable(q *Queue) *table[*Queue] {
	switch q.Role {
	case ClientQueue:
		return &s.queues
	case RoleCompacted:
		return &s.compactedQueues
	}
	return &s.internalQueues
}

// queueRedeclare records the index of a declare in Queue.Redeclared. The group's leader compares it with
// the value that it saw, so a deletion that was decided before the declare has no effect. The operation can
// only prevent a deletion, so applying it twice is safe.
func (s *State) queueRedeclare(op QueueRedeclare) Result {
	q := s.queueByID(op.ID)
	if q != nil {
		next := *q
		next.Redeclared = s.index
		s.indexQueue(&next)
	}
	return Result{Value: q != nil}
}

func (s *State) queueToDelete(op QueueDelete) *Queue {
	if op.IfID != 0 {
		return s.queueByID(op.IfID)
	}

	q, _ := s.queues.get(nameKey(op.VHost, op.Name))
	return q
}

func (s *State) queueDelete(op QueueDelete) Result {
	q := s.queueToDelete(op)
	if q == nil {
		return Result{Value: false}
	}
	s.removeQueue(q)
	return Result{Value: true}
}

func (s *State) unindexQueue(q *Queue) {
	s.nameTable(q).delete(queueKey(q))
	if q.Role == RoleFanout {
		s.listFanoutQueue(q, false)
	}
	cow.Of(&s.queueIDs).Delete(s.edit, queueSetItem{id: q.ID})
	cow.Of(&s.queueGroups).Delete(s.edit, queueSetItem{group: q.Group, id: q.ID})
	cow.Of(&s.relocatingQueues).Delete(s.edit, queueSetItem{group: q.Group, id: q.ID})
}

func (s *State) removeQueue(q *Queue) {
	s.unindexQueue(q)
	s.recorder.noteDeletedQueue(q)
	s.forgetFormerTTL(q)
	if q.Role == ClientQueue { // an internal queue may share its name with a client queue
		for _, b := range s.bindingsByDest.list(destinationPrefix(q.VHost, q.Name, false)) {
			s.removeBinding(b)
		}
	}
	s.emit(QueueDeleted{q})
}

func (s *State) bind(b *Binding) Result {
	// RabbitMQ names the source first when both ends are missing.
	if _, ok := s.exchanges.get(nameKey(b.VHost, b.Source)); !ok {
		return errResult(NoExchange(b.VHost, b.Source))
	}
	if b.ToExchange {
		if _, ok := s.exchanges.get(nameKey(b.VHost, b.Destination)); !ok {
			return errResult(NoExchange(b.VHost, b.Destination))
		}
	} else if _, ok := s.queues.get(nameKey(b.VHost, b.Destination)); !ok {
		return errResult(NoQueue(b.VHost, b.Destination))
	}
	if _, ok := s.bindings.get(sourceKey(b)); ok {
		return Result{Value: false}
	}
	s.indexBinding(b)
	cow.Of(&s.mutableExchange(b.VHost, b.Source).bindings).Put(s.edit, b)
	return Result{Value: true}
}

func (s *State) indexBinding(b *Binding) {
	s.bindings.put(sourceKey(b), b)
	s.bindingsByDest.put(destinationKey(b), b)
}

func (s *State) unbind(b *Binding) Result {
	old, ok := s.bindings.get(sourceKey(b))
	if !ok {
		return Result{Value: false}
	}
	s.removeBinding(old)
	return Result{Value: true}
}

func (s *State) removeBinding(b *Binding) {
	s.bindings.delete(sourceKey(b))
	s.bindingsByDest.delete(destinationKey(b))
	s.recorder.noteDeletedBinding(b)
	x := s.mutableExchange(b.VHost, b.Source)
	if x == nil {
		return
	}
	cow.Of(&x.bindings).Delete(s.edit, b)
	if x.AutoDelete {
		s.autoDeleteCandidates = append(s.autoDeleteCandidates, x)
	}
}

// mutableExchange updates the Version of an exchange and returns a record that no View shares. It
// returns nil if the exchange does not exist. An unlogged change has no serial, and keeps the Version.
func (s *State) mutableExchange(vhost, name string) *Exchange {
	key := nameKey(vhost, name)
	x, ok := s.exchanges.get(key)
	if !ok {
		return nil
	}
	if x.Version != s.opSerial {
		next := *x
		next.Version = max(x.Version, s.opSerial)
		x = &next
		s.exchanges.put(key, x)
	}
	return x
}

// autoDeleteExchanges deletes the auto-delete exchanges that lost their last outgoing binding (AMQP 0-9-1
// §1.6.2.5, as RabbitMQ interprets it). Deletions can cascade.
func (s *State) autoDeleteExchanges() {
	for len(s.autoDeleteCandidates) > 0 {
		x := s.autoDeleteCandidates[len(s.autoDeleteCandidates)-1]
		s.autoDeleteCandidates = s.autoDeleteCandidates[:len(s.autoDeleteCandidates)-1]
		if _, ok := s.exchanges.get(nameKey(x.VHost, x.Name)); ok && !s.bindings.hasPrefix(sourcePrefix(x.VHost, x.Name)) {
			s.removeExchange(x)
		}
	}
}

// NoQueue returns the client error for a missing queue.
func NoQueue(vhost, name string) *mq.Error {
	return mq.Errorf(mq.NotFound, "no queue '%s' in vhost '%s'", name, vhost)
}

// NoExchange returns the client error for a missing exchange.
func NoExchange(vhost, name string) *mq.Error {
	return mq.Errorf(mq.NotFound, "no exchange '%s' in vhost '%s'", name, vhost)
}
