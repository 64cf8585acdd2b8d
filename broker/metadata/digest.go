package metadata

import (
	"slices"

	"warren/broker/peer/consistency"
	"warren/fsm/meta"
)

const (
	// maxPendingViews limits the number of Views that wait to be hashed.
	maxPendingViews = 4
)

// digests holds the digests of the metadata. The state is hashed as a whole, infrequently and outside Apply.
// Guarded by Replica.mu.
type digests struct {
	consistency.Digests
	pending     []indexedView // not yet hashed; at most maxPendingViews
	generation  uint64        // incremented when a snapshot replaces the state
	lastLedTerm uint64
	err         error // non-nil if this replica is damaged
}

type indexedView struct {
	index uint64
	view  *meta.View
}

// captureDigestView queues the current View for hashing, before the entry at index is applied.
func (m *Replica) captureDigestView(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	digestIndex, known := m.digests.Advance(index)
	if !known {
		return
	}
	if len(m.digests.pending) == maxPendingViews {
		m.digests.pending = slices.Delete(m.digests.pending, 0, 1)
	}
	m.digests.pending = append(m.digests.pending, indexedView{digestIndex, m.state.View()})
}

// HashDigests computes the digests of the pending Views.
func (m *Replica) HashDigests() {
	m.mu.Lock()
	views, generation := m.digests.pending, m.digests.generation
	m.digests.pending = nil
	m.mu.Unlock()
	for _, v := range views {
		x := consistency.Digest{Index: v.index, Sum: v.view.Hash()}
		m.mu.Lock()
		if m.digests.generation == generation {
			m.digests.Add(x)
		}
		m.mu.Unlock()
	}
}

// resetDigests discards the digests after a snapshot is restored.
func (m *Replica) resetDigests() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.digests = digests{generation: m.digests.generation + 1, lastLedTerm: m.digests.lastLedTerm}
}

// Consistency implements consistency.Replica.
func (m *Replica) Consistency() consistency.State {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := consistency.State{LeaderTerm: m.leaderTerm, LastLedTerm: m.digests.lastLedTerm}
	if m.digests.err == nil {
		st.Digests = slices.Clone(m.digests.All)
	}
	return st
}

// Differs implements consistency.Replica.
func (m *Replica) Differs(digest consistency.Digest, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.digests.err == nil && slices.Contains(m.digests.All, digest) {
		m.slog.Error("replica is damaged and must give up leadership", "err", err)
		m.digests.err = err
	}
}

// Damaged returns the reason this replica is damaged, or nil.
func (m *Replica) Damaged() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.digests.err
}
