package meta

import (
	"fmt"
	"iter"
	"strings"

	"warren/internal/fields"
	"warren/mq"
)

// LinkID identifies a link. Package bridge defines the kinds and the meaning of the names.
type LinkID struct{ Kind, VHost, Name, Upstream string }

// Link records which node runs a link. The state machine does not decide which links should run; that is
// derived from the parameters and policies.
type Link struct {
	ID LinkID
	// Owner is the incarnation that runs the link. The link is unassigned if it is 0 or has ended.
	Owner mq.IncarnationID
	// Epoch increases with each assignment, and is never 0.
	Epoch uint64
	// State is the link's saved state.
	State string
}

// LinkStateBytesMax bounds the state of a link.
const LinkStateBytesMax = 4 << 10

// Operations on links.
//
// Each operation carries the Epoch that it expects the link's record to have. If the epochs differ, it
// changes nothing, and the result's Value is false. A late or repeated operation therefore cannot undo an
// assignment.
type (
	// LinkAssign assigns a link to an incarnation, or unassigns it if Owner is 0, and raises its epoch. An
	// Epoch of 0 means that no record is expected. The operation has no effect if Owner has ended.
	LinkAssign struct {
		ID    LinkID
		Epoch uint64
		Owner mq.IncarnationID
	}
	// LinkSave replaces the state of a link.
	LinkSave struct {
		ID    LinkID
		Epoch uint64
		State string
	}
	// LinkFinish removes the parameter that defines a link, if the parameter's value is Expected. The
	// parameter's component is the link's Kind, and its name is the link's Name.
	LinkFinish struct {
		ID       LinkID
		Epoch    uint64
		Expected string
	}
	// LinkDrop removes the record of a link.
	LinkDrop struct {
		ID    LinkID
		Epoch uint64
	}
)

// Link returns the record of a link, or nil if there is none.
func (v *View) Link(id LinkID) *Link { return findRecord(v.links, id.key()) }

// Links iterates over the records of all links.
func (v *View) Links() iter.Seq[*Link] { return valuesOf(&v.links, nil) }

// HasLinks reports whether there is a parameter or the record of a link.
func (v *View) HasLinks() bool { return sizeOf(&v.parameters) > 0 || sizeOf(&v.links) > 0 }

// LinkChanges reports in constant time which inputs of links may differ between two Views:
// the rules (parameters and policies), and the topology (queues, exchanges and bindings).
func LinkChanges(a, b *View) (rules, topology bool) {
	return !isSameTree(&a.parameters, &b.parameters) || !isSameTree(&a.policies, &b.policies), !isSameTree(&a.queues, &b.queues) || !isSameTree(&a.exchanges, &b.exchanges)
}

// nextEpoch returns the epoch for an assignment in the entry being applied. Index and term never decrease
// within one log. A disaster recovery can lose the end of the log, so that indexes repeat, but it raises the
// term by about 2^20. That adds 2^44 to the epoch, far more than the lost entries subtract, so a link's epoch
// never decreases.
func (s *State) nextEpoch() uint64 { return s.term<<24 + s.index }

func (s *State) applyLinkOp(op Op) Result {
	switch op := op.(type) {
	case ParameterSet:
		return s.parameterSet(op.Parameter)
	case ParameterClear:
		return s.parameterClear(op)
	case ParameterSwap:
		return s.parameterSwap(op)
	case LinkAssign:
		return s.linkAssign(op)
	case LinkSave:
		return s.linkSave(op)
	case LinkFinish:
		return s.linkFinish(op)
	case LinkDrop:
		return s.linkDrop(op)
	}
	panic(fmt.Sprintf("meta: no rule for %T", op))
}

// linkWithEpoch returns a copy of a link's record, and whether it exists and has the epoch.
func (s *State) linkWithEpoch(id LinkID, epoch uint64) (Link, bool) {
	if l, ok := s.links.get(id.key()); ok {
		return *l, l.Epoch == epoch
	}
	return Link{ID: id}, false
}

func (s *State) linkAssign(op LinkAssign) Result {
	l, _ := s.linkWithEpoch(op.ID, op.Epoch)
	if _, live := s.incarnationIDs.get(numberKey(uint64(op.Owner))); l.Epoch != op.Epoch || op.Owner != 0 && !live {
		return Result{Value: false}
	}
	l.Owner, l.Epoch = op.Owner, s.nextEpoch()
	s.links.put(l.ID.key(), &l)
	return Result{Value: true}
}

func (s *State) linkSave(op LinkSave) Result {
	if len(op.State) > LinkStateBytesMax {
		return errResult(mq.Errorf(mq.PreconditionFailed, "the state of the link has %d bytes, the limit is %d", len(op.State), LinkStateBytesMax))
	}
	l, ok := s.linkWithEpoch(op.ID, op.Epoch)
	if ok {
		l.State = op.State
		s.links.put(l.ID.key(), &l)
	}
	return Result{Value: ok}
}

func (s *State) linkFinish(op LinkFinish) Result {
	if _, ok := s.linkWithEpoch(op.ID, op.Epoch); !ok {
		return Result{Value: false}
	}
	return s.parameterSwap(ParameterSwap{Parameter{VHost: op.ID.VHost, Component: op.ID.Kind, Name: op.ID.Name}, op.Expected})
}

func (s *State) linkDrop(op LinkDrop) Result {
	_, ok := s.linkWithEpoch(op.ID, op.Epoch)
	if ok {
		s.links.delete(op.ID.key())
	}
	return Result{Value: ok}
}

// DeletedShovel is the prefix of the state of a shovel whose parameter was removed.
const DeletedShovel = "-"

// resetLink discards a link's state and raises its epoch, after its parameter was removed. The parameter may
// be set again before any node has seen the removal. The new link must not inherit the old link's message
// count, and a late LinkFinish from the old link must not remove the new parameter.
//
// A shovel's state lists the queues that it still has to unbind, so that state is marked with DeletedShovel
// instead of discarded. Marking depends on the feature level, which is replicated, so all nodes start it at
// the same entry.
func (s *State) resetLink(id LinkID) {
	l, ok := s.links.get(id.key())
	if !ok {
		return
	}
	reset := &Link{ID: id, Owner: l.Owner, Epoch: s.nextEpoch()}
	if id.Kind == "shovel" && l.State != "" && s.recordsDeletedShovels() {
		reset.State = DeletedShovel + strings.TrimPrefix(l.State, DeletedShovel)
	}
	s.links.put(id.key(), reset)
}

func (LinkAssign) code() opcode { return opLinkAssign }
func (LinkSave) code() opcode   { return opLinkSave }
func (LinkFinish) code() opcode { return opLinkFinish }
func (LinkDrop) code() opcode   { return opLinkDrop }

func (id LinkID) key() []byte { return encodeRecord(&id) }

func (id *LinkID) layout(c *fields.Codec) { c.Text(&id.Kind, &id.VHost, &id.Name, &id.Upstream) }

func (l *Link) layout(c *fields.Codec) {
	l.ID.layout(c)
	c.Uint(&l.Epoch)
	c.Uint(&l.Owner)
	c.Text(&l.State)
}

func (o LinkDrop) layout(c *fields.Codec) Op {
	o.ID.layout(c)
	c.Uint(&o.Epoch)
	return o
}

func (o LinkAssign) layout(c *fields.Codec) Op {
	o.ID.layout(c)
	c.Uint(&o.Epoch)
	c.Uint(&o.Owner)
	return o
}

func (o LinkSave) layout(c *fields.Codec) Op {
	o.ID.layout(c)
	c.Uint(&o.Epoch)
	c.Text(&o.State)
	return o
}

func (o LinkFinish) layout(c *fields.Codec) Op {
	o.ID.layout(c)
	c.Uint(&o.Epoch)
	c.Text(&o.Expected)
	return o
}
