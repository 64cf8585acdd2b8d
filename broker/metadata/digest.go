package metadata

import (
	"slices"

	"warren/broker/peer/consistency"
	"warren/fsm/meta"
)

const (
	// maxPendingViews is how many views of the metadata may wait to be hashed.
	maxPendingViews = 4
)

// digests are the digests of the metadata, whose state is hashed as a whole:
// seldom, and not while entries are applied. Guarded by metadata.mu.
type digests struct {
	consistency.Digests
	pending     []indexedView // to be hashed; at most maxPendingViews
	generation  uint64        // how often the state was replaced by a snapshot
	lastLedTerm uint64
	err         error // why this replica is damaged
}

type indexedView struct {
	index uint64
	view  *meta.View
}

// captureDigestView keeps the state as it is before the entry at index is applied.
func (m *Replica) captureDigestView(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, known := m.digests.Pass(index)
	if !known {
		return
	}
	if len(m.digests.pending) == maxPendingViews {
		m.digests.pending = slices.Delete(m.digests.pending, 0, 1)
	}
	m.digests.pending = append(m.digests.pending, indexedView{at, m.state.View()})
}

// HashDigests hashes the states that were marked.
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

// resetDigests begins anew, with a state that was restored.
func (m *Replica) resetDigests() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.digests = digests{generation: m.digests.generation + 1, lastLedTerm: m.digests.lastLedTerm}
}

// Consistency implements consistency.Replica.
func (m *Replica) Consistency() consistency.State {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := consistency.State{Leads: m.leaderTerm, Led: m.digests.lastLedTerm}
	if m.digests.err == nil {
		st.Digests = slices.Clone(m.digests.All)
	}
	return st
}

// Differs implements consistency.Replica.
func (m *Replica) Differs(at consistency.Digest, err error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.digests.err == nil && slices.Contains(m.digests.All, at) {
		m.slog.Error("replica is damaged and must give up leadership", "err", err)
		m.digests.err = err
	}
}

// Damaged is why this replica is not to be believed, nil if it is.
func (m *Replica) Damaged() error {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.digests.err
}
