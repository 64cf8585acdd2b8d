package raftgroup

import (
	"testing"

	"github.com/hashicorp/raft"

	"warren/cluster/clustertest"
)

// configEntry returns a first configuration entry with the given voters.
func configEntry(ids ...string) *raft.Log {
	var c raft.Configuration
	for _, id := range ids {
		c.Servers = append(c.Servers, raft.Server{ID: raft.ServerID(id), Address: raft.ServerAddress(id)})
	}
	return &raft.Log{Index: 1, Term: 1, Type: raft.LogConfiguration, Data: raft.EncodeConfiguration(c)}
}

// seedLog stores a configuration, followed by entries of term up to index last.
func seedLog(t *testing.T, s *groupStores, ids []string, last, term uint64) {
	t.Helper()
	logs := []*raft.Log{configEntry(ids...)}
	for i := uint64(2); i <= last; i++ {
		logs = append(logs, &raft.Log{Index: i, Term: term, Data: []byte("e")})
	}
	clustertest.Must(t, s.log.StoreLogs(logs))
	clustertest.Must(t, s.stable.SetUint64(keyCurrentTerm, term))
}

// An older build stored a vote's term before its candidate, so a crash can pair the new term with the
// candidate of an earlier term. That candidate, whose log is behind, must not get the vote.
func TestPartialVoteDoesNotElectStaleCandidate(t *testing.T) {
	t.Parallel()
	clustertest.RunWithFakeClock(t, func(t *testing.T) {
		c := newMemCluster(t, 3, 3, false)
		a, lagging := c.nodes[0], c.nodes[2]
		ids := c.opts.Bootstrap
		withStores(t, a, func(s *groupStores) {
			seedLog(t, s, ids, 20, 4)
			clustertest.Must(t, s.stable.Set(keyVoteCandidate, []byte(lagging.id))) // in term 3
			clustertest.Must(t, s.stable.SetUint64(keyCurrentTerm, 5))
			clustertest.Must(t, s.stable.SetUint64(keyVoteTerm, 5))
		})
		withStores(t, lagging, func(s *groupStores) { seedLog(t, s, ids, 10, 4) })
		clustertest.Must(t, c.open(a))
		clustertest.Must(t, c.open(lagging))
		defer c.stop()
		lagging.group.InjectTimeoutNow()
		c.leader(a)
		if got, _ := a.machine.Read(); len(got) != 19 {
			t.Errorf("the leader has %d of 19 confirmed entries", len(got))
		}
	})
}

// crashingStore simulates a crash after a given number of writes.
type crashingStore struct {
	raft.StableStore
	writesLeft int
}

type simulatedCrash struct{}

func (s *crashingStore) write() {
	if s.writesLeft--; s.writesLeft < 0 {
		panic(simulatedCrash{})
	}
}

func (s *crashingStore) Set(k, v []byte) error { s.write(); return s.StableStore.Set(k, v) }

func (s *crashingStore) SetUint64(k []byte, v uint64) error {
	s.write()
	return s.StableStore.SetUint64(k, v)
}

// A vote that a crash interrupts must not appear as a vote for the previous candidate in the new term, even
// to an older build, which reads the store directly.
func TestInterruptedVoteIsNotCast(t *testing.T) {
	n := newMemCluster(t, 1, 1, false).nodes[0]
	withStores(t, n, func(s *groupStores) {
		clustertest.Must(t, s.stable.SetUint64(keyVoteTerm, 3))
		for writes := range 4 {
			clustertest.Must(t, s.stable.Set(keyVoteCandidate, []byte("x")))
			func() {
				defer func() {
					if crashed := recover() != nil; crashed != (writes < 3) {
						t.Errorf("after %d writes crashed = %v", writes, crashed)
					}
				}()
				w := &guardedStable{StableStore: &crashingStore{s.stable, writes}}
				clustertest.Must(t, w.SetUint64(keyCurrentTerm, 5)) // Raft's sequence of writes for a vote
				clustertest.Must(t, w.SetUint64(keyVoteTerm, 5))
				clustertest.Must(t, w.Set(keyVoteCandidate, []byte("y")))
			}()
			voteTerm, err := s.stable.GetUint64(keyVoteTerm)
			clustertest.Must(t, err)
			if candidate, err := s.stable.Get(keyVoteCandidate); err != nil || voteTerm == 5 && string(candidate) != string(noCandidate) {
				t.Errorf("after %d writes the vote of term %d is for %s, %v", writes, voteTerm, candidate, err)
			}
		}
	})
}

// Only the first vote needs to store a candidate, because Raft refuses a second vote in a term if it finds
// that term and any candidate.
func TestLaterVotesTakeOneWrite(t *testing.T) {
	withStores(t, newMemCluster(t, 1, 1, false).nodes[0], func(s *groupStores) {
		for i, want := range []int{2, 1, 1} {
			const writeBudget = 10
			term, store := uint64(5+i), &crashingStore{s.stable, writeBudget}
			w := &guardedStable{StableStore: store}
			clustertest.Must(t, w.SetUint64(keyVoteTerm, term))
			clustertest.Must(t, w.Set(keyVoteCandidate, []byte("y")))
			voteTerm, err := s.stable.GetUint64(keyVoteTerm)
			clustertest.Must(t, err)
			candidate, err := s.stable.Get(keyVoteCandidate)
			if got := writeBudget - store.writesLeft; got != want || voteTerm != term || candidate == nil || err != nil {
				t.Errorf("term %d: %d writes, want %d; the vote is of term %d, for %q: %v", term, got, want, voteTerm, candidate, err)
			}
		}
	})
}
