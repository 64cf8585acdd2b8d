package metadata

import (
	"slices"

	"warren/broker/peer/consistency"
	"warren/fsm/meta"
)

const (
	// hashesMax is how many views of the metadata may wait to be hashed.
	hashesMax = 4
)

// digests are the digests of the metadata, whose state is hashed as a whole:
// seldom, and not while entries are applied. Guarded by metadata.mu.
type digests struct {
	consistency.Digests
	views []viewAt // to be hashed; at most hashesMax
	runs  uint64   // how often the state was replaced by a snapshot
	led   uint64
	err   error // why this replica is damaged
}

type viewAt struct {
	index uint64
	view  *meta.View
}

// reach keeps the state as it is before the entry at index is applied.
func (m *Replica) reach(index uint64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	at, known := m.digests.Pass(index)
	if !known {
		return
	}
	if len(m.digests.views) == hashesMax {
		m.digests.views = slices.Delete(m.digests.views, 0, 1)
	}
	m.digests.views = append(m.digests.views, viewAt{at, m.state.View()})
}

// HashDigests hashes the states that were marked.
func (m *Replica) HashDigests() {
	m.mu.Lock()
	views, runs := m.digests.views, m.digests.runs
	m.digests.views = nil
	m.mu.Unlock()
	for _, v := range views {
		x := consistency.Digest{Index: v.index, Sum: v.view.Hash()}
		m.mu.Lock()
		if m.digests.runs == runs {
			m.digests.Add(x)
		}
		m.mu.Unlock()
	}
}

// forgetDigests begins anew, with a state that was restored.
func (m *Replica) forgetDigests() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.digests = digests{runs: m.digests.runs + 1, led: m.digests.led}
}

// Consistency implements consistency.Replica.
func (m *Replica) Consistency() consistency.State {
	m.mu.Lock()
	defer m.mu.Unlock()
	st := consistency.State{Leads: m.leading, Led: m.digests.led}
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
