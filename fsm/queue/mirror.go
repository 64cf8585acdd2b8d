package queue

import (
	"errors"
	"maps"
	"slices"

	"warren/fsm/lineage"
	"warren/internal/fields"
	"warren/mq"
)

// A standby's group mirrors the primary's group of the same number, in rounds. The group is then passive: it
// ignores all parts but a MirrorStep, and its batches get no result.
//
// A round delivers the images of the changed queues, and then the messages that the group lacks. These messages
// are appended to their queues at once, but stay uncommitted. The metadata decide whether a round is
// committed, and the first step of any later round carries that decision to the group. All groups therefore
// commit a round, or none does. The messages of a failed round are kept for the next one, and dropped at a
// promotion.

// MirrorAction is what a MirrorStep does. The values are stored in logs.
type MirrorAction uint8

const (
	MirrorSuspend MirrorAction = iota // only begins its round
	MirrorAppend                      // adds the next piece of the round's records
	MirrorClear                       // deletes all queues
	MirrorResume                      // makes the group active in its committed state
	MirrorPromote                     // like MirrorResume, and marks all messages as possibly delivered
	MirrorSalvage                     // like MirrorPromote, but keeps the uncommitted messages of an incomplete copy

	// These follow the images of their round.

	MirrorPrune          // drops the uncommitted messages that the images do not have
	MirrorPruneCommitted // like MirrorPrune, and also drops committed ones
	MirrorReclaim        // only asks each replica to delete the files that its snapshots keep
)

// MirrorStep is an operation of a standby. It is valid in any term, and has no
// effect if it is repeated, or if a later round has begun.
type MirrorStep struct {
	Action    MirrorAction
	Round     uint64
	Committed uint64 // the last committed round before Round
	Number    uint64 // of a MirrorAppend within its round, from 0
	Fence     uint64 // becomes State.Fence when the group becomes active
	// Unusable lists the queues whose messages MirrorSalvage drops, because they need their queue's index.
	Unusable []mq.QueueID
	Piece    []byte
}

// Layout lists the stored fields.
func (x *MirrorStep) Layout(c *fields.Codec) {
	c.UpTo(MirrorReclaim, &x.Action)
	c.Uint(&x.Round, &x.Committed, &x.Number, &x.Fence)
	c.Uints(&x.Unusable)
	c.Rest(&x.Piece)
}

func (x *MirrorStep) layout(c *fields.Codec) { x.Layout(c) }

// AppendMirrorStep appends a step as a part. It must be the last part of its entry.
func AppendMirrorStep(dst []byte, x *MirrorStep) []byte { return appendOp(dst, partMirror, x) }

// MirrorEffects are the Effects that only a MirrorStep has. They precede Effects.Settled.
type MirrorEffects struct {
	Stepped    bool         // the entry had a MirrorStep
	Emptied    []mq.QueueID // queues without messages, whose next seq may be one that they have had
	Appended   []Enqueued   // their contents do not alias the entry
	Changed    []mq.QueueID // queues with a new image or new messages
	RolledBack []mq.QueueID // queues and streams whose uncommitted messages are dropped
	Salvaged   []mq.QueueID // queues and streams whose uncommitted messages are kept without an image
	Pruned     []PrunedStream
	Action     MirrorAction // of the step
	Forked     []mq.QueueID // see AppendForkedStream
}

type mirror struct {
	passive     bool
	fence       uint64
	round       uint64
	pieces      uint64 // of the round
	failed      bool   // the round has a malformed record, or has diverged
	diverged    bool   // the round does not descend from what the group has
	partial     []byte // the start of a record that the next piece continues
	images      []byte // the round's records, without the messages
	uncommitted map[mq.QueueID]uncommitted
	received    lineage.Position      // of the last round that was accepted, whether committed or not
	keptSeqs    map[mq.QueueID]SeqSet // of the uncommitted images; see noteKept
	bases       map[mq.QueueID][]byte // the large images of the committed state; see recordPatch
}

// uncommitted describes the messages that a queue has received since its last image.
type uncommitted struct {
	first        mq.Seq
	createdQueue bool
}

// IsPassive reports whether the group ignores everything but a MirrorStep.
func (s *State) IsPassive() bool { return s.mirror != nil && s.mirror.passive }

// Fence returns the metadata index of the last promotion, or 0. The batches of older incarnations are ignored,
// because their seqs may name other messages now. A leader must not act on an older View.
func (s *State) Fence() uint64 {
	if s.mirror == nil {
		return 0
	}
	return s.mirror.fence
}

// FirstUncommitted returns the seq from which a queue's messages belong to no committed round, or 0.
func (s *State) FirstUncommitted(id mq.QueueID) mq.Seq {
	if s.mirror == nil {
		return 0
	}
	return s.mirror.uncommitted[id].first
}

// HasPendingRound reports whether the group has received a round, and not yet the decision about it.
func (s *State) HasPendingRound(round uint64) bool {
	return s.mirror != nil && s.mirror.round == round && s.mirror.pieces > 0
}

// CheckMirrorStep returns why an applied step has not had its effect, or nil.
func (s *State) CheckMirrorStep(x *MirrorStep) error {
	switch m := s.mirror; {
	case m == nil || m.round != x.Round:
		return errors.New("a later round has begun")
	case m.diverged:
		return lineage.ErrDiverged
	case m.failed, x.Action == MirrorAppend && m.pieces <= x.Number:
		return errors.New("the primary's data is malformed, or continues images that this standby does not have")
	}
	return nil
}

func (s *State) applyMirrorStep(x *MirrorStep, fx *Effects) {
	fx.Mirror.Stepped, fx.Mirror.Action = true, x.Action
	s.startCounting()
	if s.mirror == nil {
		s.mirror = &mirror{uncommitted: map[mq.QueueID]uncommitted{}}
	}
	m := s.mirror
	if x.Round > m.round {
		s.beginRound(x, fx)
	}
	if !m.passive || x.Round != m.round {
		return
	}
	switch x.Action {
	case MirrorAppend:
		if x.Number == m.pieces {
			m.pieces++
			m.failed = m.failed || !s.addPiece(x.Piece, fx)
		}
	case MirrorPrune, MirrorPruneCommitted:
		if !m.failed {
			s.prune(x.Action == MirrorPruneCommitted, fx)
		}
	}
}

func (s *State) beginRound(x *MirrorStep, fx *Effects) {
	m := s.mirror
	if s.HasPendingRound(x.Committed) {
		s.commitRound(fx)
		s.dependencies.Needs = nil // the state is now that of the primary
	}
	*m = mirror{passive: true, fence: m.fence, round: x.Round, uncommitted: m.uncommitted, received: m.received, keptSeqs: m.keptSeqs, bases: m.bases}
	switch x.Action {
	case MirrorClear:
		for _, id := range s.Queues() {
			s.deleteMirrored(id, fx)
		}
		s.sourceID, s.lastTicket, s.tombstones, m.keptSeqs = 0, 0, nil, nil
		s.lineage, m.received = lineage.Lineage{}, lineage.Position{}
	case MirrorResume, MirrorPromote, MirrorSalvage:
		s.activate(x, fx)
	}
}

func (s *State) activate(x *MirrorStep, fx *Effects) {
	for _, id := range slices.Sorted(maps.Keys(s.mirror.uncommitted)) {
		if x.Action == MirrorSalvage && !id.IsTransactionQueue() && !slices.Contains(x.Unusable, id) {
			fx.Mirror.Salvaged = append(fx.Mirror.Salvaged, id)
			s.dropSalvagedKept(id, fx)
		} else {
			s.dropUncommitted(id, fx)
		}
	}
	for _, q := range s.sortedQueues {
		s.markDirty(q)
		if x.Action != MirrorResume {
			q.markPromoted()
		}
		for _, w := range q.windows() {
			w.ensureIndex()
			if w.id&RestoreWindowBit == 0 {
				w.term = 0 // a term of the other cluster could fence the leaders of this one
			}
		}
	}
	for i := range s.nodes {
		s.nodes[i].partialMessage = nil
	}
	s.forkStreams(x, fx)
	clear(s.mirror.uncommitted)
	s.mirror.bases, s.mirror.keptSeqs = nil, nil
	s.mirror.passive, s.mirror.fence = false, x.Fence
}

func (m *mirror) digest() uint64 {
	h := mix(mix(mix(seedNode, m.fence), m.round), m.pieces)
	return mix(mix(mix(h, uint64(len(m.partial))), uint64(len(m.images))), uint64(len(m.uncommitted)))
}

// mirrorLayout lists the mirror in a snapshot, if there is one.
func (s *State) mirrorLayout(c *fields.Codec) { c.Pointer(&s.mirror, (*mirror).layout) }

func (m *mirror) layout(c *fields.Codec) {
	c.Bool(&m.passive, &m.failed)
	c.Uint(&m.fence, &m.round, &m.pieces)
	c.OwnBytes(&m.partial, &m.images)
	c.Require(uint64(len(m.partial)) <= recordSize(m.partial))

	c.SortedMap(&m.uncommitted, func(u *uncommitted, c *fields.Codec) {
		c.Uint(&u.first)
		c.Bool(&u.createdQueue)
	})
}
