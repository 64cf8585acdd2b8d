package meta

import (
	"slices"

	"warren/internal/fields"
	"warren/mq"
)

// Operations on the entries of the trash. They may be repeated.
//
// An undo is a TrashClaim, the entry's Definitions, and a TrashUndo. Those of a large vhost take several log entries,
// each with its own claim. Until the TrashUndo, the entry has all that is not back, so an interrupted undo can be repeated.
// From then on, and from the moment that it joins a newer vhost, it has only its topology. A later undo therefore neither
// gives old users access to another vhost, nor restores a permission that was revoked meanwhile.
type (
	// TrashClaim is a condition that guards the next Count operations. It fails unless the entry exists, and its vhost
	// is the one that has its name now. If the entry is that of a vhost, it first recreates that vhost or, with Joins,
	// accepts a newer one. The vhost's other entries then belong to that one too.
	TrashClaim struct {
		ID    mq.TrashID
		Joins bool
		Count uint64
	}

	// TrashUndo makes the entry's deleted queues send their messages to the queues that have their names now, or to
	// the queue To. A queue that already has a destination keeps it, unless that has been deleted.
	TrashUndo struct {
		ID mq.TrashID
		To string
	}

	// TrashAddBindings gives an entry the bindings that an undo cannot restore, because that entry has their other end.
	TrashAddBindings struct {
		ID       mq.TrashID
		Bindings []Binding
	}

	// TrashStop takes all destinations from an entry if one of them is deleted. The entry can then expire, or be
	// undone again. The other queues must have sent their messages.
	TrashStop struct{ ID mq.TrashID }

	// TrashErase removes an entry, and so erases all that its queues keep.
	TrashErase struct {
		ID mq.TrashID
		// KeepsOlderSets only ends the entry. Its queues erase what the deletion has taken, and keep their other sets.
		KeepsOlderSets bool
		// SparesUndo leaves an entry alone that is being undone.
		SparesUndo bool
	}

	// TrashAmend completes the entry of a queue that its leader has deleted at a client's request.
	TrashAmend struct {
		Queue  mq.QueueID
		Author string
		Erases bool
	}
)

// TrashChanged reports that an entry was removed or ended, or that its queues have new destinations.
type TrashChanged struct{ Entry *TrashEntry }

func (TrashChanged) change() {}

func (TrashClaim) code() opcode       { return opTrashClaim }
func (TrashUndo) code() opcode        { return opTrashUndo }
func (TrashAddBindings) code() opcode { return opTrashBindings }
func (TrashStop) code() opcode        { return opTrashStop }
func (TrashErase) code() opcode       { return opTrashErase }
func (TrashAmend) code() opcode       { return opTrashAmend }

func (o TrashClaim) guardedCount() uint64 { return o.Count }

func (o TrashClaim) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	c.Bool(&o.Joins)
	c.Uint(&o.Count)
	return o
}

func (o TrashUndo) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	c.Text(&o.To)
	return o
}

func (o TrashAddBindings) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	c.List(&o.Bindings, (*Binding).layout)
	return o
}

func (o TrashStop) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	return o
}

func (o TrashErase) layout(c *fields.Codec) Op {
	c.Uint(&o.ID)
	c.Bool(&o.KeepsOlderSets, &o.SparesUndo)
	return o
}

func (o TrashAmend) layout(c *fields.Codec) Op {
	c.Uint(&o.Queue)
	c.Text(&o.Author)
	c.Bool(&o.Erases)
	return o
}

// NoTrashEntry returns the error for an ID that is not in the trash.
func NoTrashEntry(id mq.TrashID) *mq.Error {
	return mq.Errorf(mq.NotFound, "the trash has no entry %s: it was undone or erased, its time has ended, or its command has removed nothing", id)
}

// CheckVHostOf returns why the vhost with an entry's name cannot take back what the entry keeps, or nil.
func (v *View) CheckVHostOf(e *TrashEntry) *mq.Error { return e.checkVHost(v.VHostVersion(e.VHost)) }

func (e *TrashEntry) checkVHost(version uint64) *mq.Error {
	switch {
	case version == e.VHostVersion, version == 0 && e.Kind == TrashedVHost:
		return nil
	case e.Kind == TrashedVHost:
		return mq.Errorf(mq.PreconditionFailed, "virtual host '%s' was created again, and its users must not get the messages of the old one by accident: "+
			"delete it first, or undo with --join-vhost", e.VHost)
	}
	return mq.Errorf(mq.PreconditionFailed, "virtual host '%s' was deleted since: this entry can only be undone after that deletion", e.VHost)
}

func (s *State) trashEntry(id mq.TrashID) *TrashEntry {
	e, _ := s.trash.get(numberKey(uint64(id)))
	return e
}

func (s *State) vhostVersion(vhost string) uint64 {
	x, ok := s.exchanges.get(nameKey(vhost, "")) // see VHostIsNewer
	if !ok {
		return 0
	}
	return x.Version
}

func (s *State) trashOfVHost(vhost string, version uint64) []*TrashEntry {
	return slices.DeleteFunc(s.trash.list(nil), func(e *TrashEntry) bool { return e.VHost != vhost || e.VHostVersion != version })
}

func (s *State) trashClaim(op TrashClaim) Result {
	e := s.trashEntry(op.ID)
	if e == nil || e.Ended || !e.IsDeletion() {
		return errResult(NoTrashEntry(op.ID))
	}

	joins := op.Joins && e.Kind == TrashedVHost
	if err := e.checkVHost(s.vhostVersion(e.VHost)); err != nil && !joins {
		return errResult(err)
	}

	isRecreated := s.vhostVersion(e.VHost) == 0
	if isRecreated {
		s.vhostPut(e.Definitions()[0].(VHostPut))
	}
	version := s.vhostVersion(e.VHost)
	if version == e.VHostVersion {
		return Result{}
	}

	// An undo that waits can leave a vhost with several entries of its deletion.
	for _, old := range s.trashOfVHost(e.VHost, e.VHostVersion) {
		next := new(*old)
		if !isRecreated {
			next = old.withTopologyOnly()
		}
		next.VHostVersion = version
		s.putTrash(next)
	}
	return Result{}
}

func (s *State) trashUndo(op TrashUndo) Result {
	old := s.trashEntry(op.ID)
	if old == nil || old.Ended || old.VHostVersion != s.vhostVersion(old.VHost) {
		return errResult(NoTrashEntry(op.ID))
	}

	if len(old.Queues) == 0 { // it had only streams, and they are restored
		s.removeTrash(old)
		return Result{Value: true}
	}

	next := old.withTopologyOnly()
	next.Queues = slices.Clone(old.Queues)
	for i := range next.Queues {
		q := &next.Queues[i]
		if s.queueByID(q.Into) != nil {
			continue
		}

		name := q.Name
		if op.To != "" {
			name = op.To
		}
		into, ok := s.nameTable(&Queue{Role: q.Role}).get(nameKey(old.VHost, name))
		if !ok || into.Role != q.Role || !into.IsKeptOnDeletion() || into.IsStream() != q.Group.Streams() {
			return errResult(mq.Errorf(mq.PreconditionFailed, "queue '%s' in vhost '%s' changed during the undo: try again", name, old.VHost))
		}
		q.Into = into.ID
	}

	s.putTrash(next)
	s.emit(TrashChanged{next})
	return Result{Value: true}
}

// withTopologyOnly returns a copy of an entry without the permissions, policies, limits and parameters of its vhost.
func (e *TrashEntry) withTopologyOnly() *TrashEntry {
	next := *e
	next.definitions = string(AppendOps(nil, slices.DeleteFunc(e.Definitions(), func(op Op) bool { return !isTopology(op) })...))
	return &next
}

func isTopology(op Op) bool {
	switch op.(type) {
	case VHostPut, ExchangeDeclare, ExchangeDeclareWithQueue, QueueDeclare, QueuePause, QueueAccept, Bind:
		return true
	}
	return false
}

func (s *State) trashAddBindings(op TrashAddBindings) Result {
	old := s.trashEntry(op.ID)
	if old == nil || old.Ended || !old.IsDeletion() {
		return Result{Value: false}
	}

	// A repeated undo adds the same bindings again.
	present := map[string]bool{}
	for _, definition := range old.Definitions() {
		present[string(AppendOps(nil, definition))] = true
	}

	definitions := []byte(old.definitions)
	for _, b := range op.Bindings {
		if encoded := AppendOps(nil, Bind{b}); b.VHost == old.VHost && !present[string(encoded)] {
			definitions = append(definitions, encoded...)
		}
	}

	next := *old
	next.definitions = string(definitions)
	s.putTrash(&next)
	return Result{Value: true}
}

func (s *State) trashStop(op TrashStop) Result {
	old := s.trashEntry(op.ID)
	hasLostDestination := func(q KeptQueue) bool { return q.Into != 0 && s.queueByID(q.Into) == nil }
	if old == nil || !slices.ContainsFunc(old.Queues, hasLostDestination) {
		return Result{Value: false}
	}

	s.putTrash(old.withoutDestinations())
	return Result{Value: true}
}

func (e *TrashEntry) withoutDestinations() *TrashEntry {
	next := *e
	next.Queues = slices.Clone(e.Queues)
	for i := range next.Queues {
		next.Queues[i].Into = 0
	}
	return &next
}

func (s *State) trashErase(op TrashErase) Result {
	old := s.trashEntry(op.ID)
	if old == nil {
		return Result{Value: false}
	}

	isUndoing := slices.ContainsFunc(old.Queues, func(q KeptQueue) bool { return s.queueByID(q.Into) != nil })
	switch {
	case op.SparesUndo && isUndoing, op.KeepsOlderSets && old.Ended:
		return Result{Value: false}
	case op.KeepsOlderSets:
		next := old.withoutDestinations()
		next.Ended, next.definitions = true, ""
		s.putTrash(next)
		s.emit(TrashChanged{next})
	default:
		s.removeTrash(old)
	}
	return Result{Value: true}
}

func (s *State) trashAmend(op TrashAmend) Result {
	old, ok := s.trashIndex.get(keptQueueKey(op.Queue))
	isOfQueue := ok && old.Kind < TrashedExchange

	switch {
	case !isOfQueue:
		return Result{Value: false}
	case op.Erases:
		s.removeTrash(old)
	case old.Author == "":
		next := *old
		next.Kind, next.Author = TrashedQueue, op.Author
		s.putTrash(&next)
	}
	return Result{Value: true}
}
