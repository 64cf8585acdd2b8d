package queue

import (
	"fmt"

	"warren/fsm/dependency"
	"warren/internal/fields"
	"warren/mq"
)

// The parts outside the message path are typed values. A new one needs an opcode, a type with a layout, and a case in
// each of newOp and applyOp. The parts that every message passes have their own codecs, which allocate nothing.

// op is the payload of a part.
type op interface{ layout(*fields.Codec) }

// newOp returns an empty op, or nil if the opcode has no type.
func newOp(opcode byte) op {
	switch opcode {
	case partMirror:
		return &MirrorStep{}
	case partDependencies:
		return &dependenciesOp{}
	case partNameBranch:
		return &nameBranchOp{}
	case partPurgeReady:
		return &purgeOp{}
	case partClose:
		return &CloseOp{}
	case partDelete:
		return &deleteOp{}
	case partEpoch:
		return &epochOp{}
	case partRequireView:
		return &requireViewOp{}
	case partDiscardPartial:
		return &discardPartialOp{}
	case partTrash:
		return &trashOp{}
	case partTrashQueue:
		return &trashQueueOp{}
	case partErase:
		return &eraseOp{}
	case partEraseOldest:
		return &eraseOldestOp{}
	case partKeepAcks:
		return &keepAcksOp{}
	case partEraseAcks:
		return &eraseAcksOp{}
	case partRecall:
		return &recallOp{}
	case partPartialReplay:
		return &partialReplayOp{}
	case partCancelRecall:
		return &cancelRecallOp{}
	case partRecurrence:
		return &Recurrence{}
	}
	return nil
}

// applyOp applies an op that was logged in term. isOwnTerm is set if it was also decided in that term.
func (s *State) applyOp(o op, term uint64, isOwnTerm bool, fx *Effects) {
	switch o := o.(type) {
	case *MirrorStep:
		s.applyMirrorStep(o, fx)
	case *dependenciesOp:
		s.applyDependencies(o.Set, term, s.entryMs)
	case *nameBranchOp:
		s.nameBranch(o.name, term)
	case *purgeOp:
		if isOwnTerm {
			s.purge(o, true, fx)
		}
	case *CloseOp:
		if isOwnTerm {
			s.close(o, fx)
		}
	case *deleteOp:
		s.delete(o.queue, fx)
	case *epochOp:
		s.raiseEpoch(o.queue, o.number)
	case *requireViewOp:
		s.requireView(o.queue, o.number)
	case *discardPartialOp:
		s.discardPartial(o.node, o.incarnation)
		s.rollBackAll(o.incarnation, fx)
	case *trashOp:
		s.beginTrashing(*o, isOwnTerm)
	case *trashQueueOp:
		s.trashQueue(o.queue, mq.Seq(o.number), isOwnTerm, fx)
	case *eraseOp:
		s.erase(*o, fx)
	case *eraseOldestOp:
		s.eraseOldest(*o, fx)
	case *keepAcksOp:
		s.setAckKeeping(o.queue, AckKeeping(min(o.number, uint64(KeepAcksExactly))), fx)
	case *eraseAcksOp:
		s.eraseAcks(o.queue, int64(o.number), fx)
	case *recallOp:
		s.beginRecall(o.queue, &o.Recall, nil, fx)
	case *partialReplayOp:
		s.beginRecall(o.queue, &o.Recall, &o.among, fx)
	case *cancelRecallOp:
		s.applyCancelRecall(o.queue, o.number, fx)
	case *Recurrence:
		s.recur(o, fx)
	}
}

func appendOp(dst []byte, opcode byte, o op) []byte {
	return fields.AppendBytes(append(dst, opcode), fields.Encode(nil, o.layout))
}

// parseOp returns nil, and no error, if the opcode has no type.
func parseOp(opcode byte, payload []byte) (op, error) {
	o := newOp(opcode)
	if o == nil {
		return nil, nil
	}
	if err := fields.DecodeAll(payload, o.layout); err != nil {
		return nil, fmt.Errorf("part %#x is %w", opcode, err)
	}
	return o, nil
}

// queueNumber is the payload of the ops that have a queue and one number. Their Append functions say what that is.
type queueNumber struct {
	queue  mq.QueueID
	number uint64
}

func (o *queueNumber) layout(c *fields.Codec) {
	c.Uint(&o.queue)
	c.Uint(&o.number)
}

type (
	epochOp        struct{ queueNumber }
	requireViewOp  struct{ queueNumber }
	trashQueueOp   struct{ queueNumber }
	keepAcksOp     struct{ queueNumber }
	eraseAcksOp    struct{ queueNumber }
	cancelRecallOp struct{ queueNumber }
)

func (o *requireViewOp) layout(c *fields.Codec) {
	o.queueNumber.layout(c)
	c.Require(o.number != 0)
}

type dependenciesOp struct{ dependency.Set }

func (o *dependenciesOp) layout(c *fields.Codec) { o.Layout(c) }

// restoreFields reads a part of a snapshot. It returns the rest of b, or nil if b is malformed.
func restoreFields(b []byte, layout func(*fields.Codec)) []byte {
	p := fields.Read(b)
	p.Decode(layout)
	return p.Rest()
}
