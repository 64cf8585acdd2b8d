package queue

import (
	"encoding/binary"

	"warren/internal/fields"
)

// The older snapshot versions, each with what it has added.
const (
	versionNotes        = 2  // the refusals after each node, and the notes after each queue
	versionWindows      = 3  // each queue's windows
	versionDue          = 4  // due times in notes
	versionTerms        = 5  // the term of each window
	versionPartial      = 6  // partial messages
	versionMoves        = 7  // pending moves
	versionRelocation   = 8  // the relocation state
	versionCounting     = 9  // the source and the last ticket, and each queue's removals, receipts and handovers
	versionClaims       = 10 // each queue's claims
	versionClosing      = 11 // the queue and result of each refusal, and the closed queues
	versionTransactions = 12 // each queue's transactions
	versionRequiredView = 13 // each queue's RequiredView
	versionAnnotations  = 14 // annotations in notes
	versionEpochs       = 15 // each queue's Epoch, and noteProgress
	versionCompacted    = 16 // the outcomes of batches, and each queue's index
	versionMirror       = 17 // the mirror, and each queue's last seq at a promotion
	versionRecovery     = 18 // the lineage, the dependencies, the terms, the bases of patches, and each queue's Stamps
	versionTurns        = 19 // the last turn; handovers are stored as runs, with their turns
	versionRankMarks    = 20 // each queue's marks by rank
)

// appendHeadWithoutTurns is appendHead for a group to which no leader of this format has added an entry yet.
//
// Only the version records whether a group counts removals and keeps turns. A replica that restored such a state from
// snapshotVersion would do both too early. It would count the removals in the rest of an older log, which the other
// replicas do not, and their digests would differ for good. Each operation that needs a later version than these two
// starts the counting or the turns.
func (s *State) appendHeadWithoutTurns(dst []byte, appendIndex indexAppender) []byte {
	if !s.countsRemovals {
		return s.appendHeadWithoutCounts(dst)
	}

	dst = s.appendTickets(append(dst, versionRecovery))
	dst = s.appendNodes(dst, appendRefusedBatch)
	dst = s.appendQueues(dst, versionRecovery, appendIndex)
	dst = s.appendClosures(s.appendRelocationState(dst))
	dst = s.appendRecovery(fields.Encode(dst, s.mirrorLayout))
	return s.appendPartialSizes(s.appendMoves(dst))
}

func (s *State) appendHeadWithoutCounts(dst []byte) []byte {
	dst = append(dst, versionRelocation)
	dst = s.appendNodes(dst, func(dst []byte, r *refusedBatch) []byte { return appendUntypedSpans(dst, r.spans) })

	dst = binary.AppendUvarint(dst, uint64(len(s.sortedQueues)))
	for _, q := range s.sortedQueues {
		dst = q.appendWindows(q.appendNotes(q.appendTo(dst)))
	}
	return s.appendPartialSizes(s.appendMoves(s.appendRelocationState(dst)))
}

// restoreOlder reads what follows the version of an older snapshot.
func (s *State) restoreOlder(b []byte, version byte) error {
	s.countsRemovals, s.keepsTurns = version >= versionCounting, version >= versionTurns
	if s.countsRemovals {
		b = s.restoreTickets(b)
	}
	if s.keepsTurns {
		s.lastTurn, b = uvarint(b)
	}

	b = s.restoreNodes(b, func(n *homeNode, b []byte) []byte { return n.restoreOlderRefusals(b, version) })
	b, err := s.restoreQueues(b, version)
	if err == nil && version >= versionRelocation {
		b, err = s.restoreRelocationState(b)
	}
	if err != nil {
		return err
	}

	if version >= versionClosing {
		b = s.restoreClosures(b)
	}
	if version >= versionMirror {
		b = restoreFields(b, s.mirrorLayout)
	}
	if version >= versionRecovery {
		b = s.restoreRecovery(b)
	}
	if version >= versionMoves {
		if b, err = s.restoreMoves(b); err != nil {
			return err
		}
	}

	if version >= versionPartial {
		return s.restorePartials(b)
	}
	if len(b) != 0 {
		return errSnapshot
	}
	return nil
}

func (n *homeNode) restoreOlderRefusals(b []byte, version byte) []byte {
	if version < versionNotes {
		return b
	}

	return n.restoreRefusedBatches(b, func(r *refusedBatch, b []byte) []byte {
		switch {
		case version >= versionCompacted:
			b = r.restore(b)
		case version >= versionClosing:
			r.spans, b = ParseTypedSpans(b)
		default:
			r.spans, b = parseUntypedSpans(b)
		}
		return b
	})
}

// restoreOlderDetails is restoreDetails for the older versions.
func (q *Queue) restoreOlderDetails(b []byte, version byte, indexing keyIndexing) []byte {
	if version >= versionNotes {
		b = q.restoreNotes(b, noteBitsOf(version))
	}
	if version >= versionWindows {
		b = q.restoreWindows(b, version >= versionTerms, indexing)
	}
	if version >= versionCounting {
		b = q.restoreHandovers(q.restoreReceipts(q.restoreRemovalCounts(b)), version)
	}
	if version >= versionClaims {
		b = q.restoreClaims(b)
	}
	if version >= versionTransactions {
		b = q.restoreTransactions(b)
	}
	if version >= versionRequiredView {
		b = q.restoreRequiredView(b)
	}
	if version >= versionEpochs {
		b = q.restoreEpoch(b)
	}
	if version >= versionMirror {
		b = q.restorePromotion(b)
	}
	if version >= versionRecovery {
		b = q.restoreStamps(b)
	}
	if version >= versionRankMarks {
		b = q.restoreRankMarks(b)
	}
	if version >= versionCompacted {
		b = q.restoreIndex(b)
	}
	return b
}

func noteBitsOf(version byte) uint64 {
	bits := uint64(noteBuried | noteCounts)
	if version >= versionDue {
		bits |= noteDue
	}
	if version >= versionAnnotations {
		bits |= noteAnnotations
	}
	if version >= versionEpochs {
		bits |= noteProgress
	}
	return bits
}

// isActivationVersion reports whether any build has written the payload of a StepActivate in a version.
func isActivationVersion(version byte) bool {
	switch version {
	case versionTerms, versionCounting, versionClaims, versionAnnotations, versionEpochs, versionMirror, versionRecovery, versionRankMarks:
		return true
	}
	return version == snapshotVersion
}

// isImageVersion reports whether any build has written images in a version.
func isImageVersion(version byte) bool {
	return version == versionMirror || version == versionWithoutTurns || version == snapshotVersion
}

// alignCounting prepares the activation of a queue in a snapshot version. Its former group may not have counted
// removals, or this one may not yet.
func (s *State) alignCounting(arriving *Queue, version byte) {
	switch {
	case version >= versionCounting:
		s.startCounting()
	case s.countsRemovals:
		arriving.startCounting()
	}
}

// appendUntypedSpans appends spans whose result is Unspecified. They must be ascending and not adjacent.
//
//	uvarint spans, each: uvarint distance from the previous span | uvarint last-first
func appendUntypedSpans(dst []byte, spans []Span) []byte {
	dst = binary.AppendUvarint(dst, uint64(len(spans)))
	next := uint32(0)
	for _, r := range spans {
		dst = binary.AppendUvarint(dst, uint64(r.First-next))
		dst = binary.AppendUvarint(dst, uint64(r.Last-r.First))
		next = r.Last
	}
	return dst
}

// parseUntypedSpans reads what appendUntypedSpans wrote. rest is nil if b is malformed.
func parseUntypedSpans(b []byte) (spans []Span, rest []byte) {
	n, b := uvarint(b)
	if b == nil || n > uint64(len(b))/2 {
		return nil, nil
	}
	next := uint64(0)
	for i := range n {
		var distance, length uint64
		distance, b = uvarint(b)
		length, b = uvarint(b)
		if b == nil || i > 0 && distance < 2 || distance > 1<<32-1 || length > 1<<32-1 {
			return nil, nil
		}
		first := next + distance
		next = first + length
		if next > 1<<32-1 {
			return nil, nil
		}
		spans = append(spans, Span{First: uint32(first), Last: uint32(next)})
	}
	return spans, b
}
