package consistency

import (
	"slices"
	"testing"

	"warren/mq"
)

func TestDigestsAdvance(t *testing.T) {
	type step struct {
		index, wantIndex uint64
		wantKnown        bool
	}
	for name, steps := range map[string][]step{
		"from the start of the log": {{2, 0, false}, {1001, 1000, true}, {2001, 2000, true}},
		"no entry at the index":     {{1, 0, false}, {1003, 1000, true}, {4000, 3000, true}, {4001, 4000, true}},
		"after a snapshot":          {{2001, 2000, false}, {3001, 3000, true}},
		"between two digests":       {{1500, 1000, false}, {2001, 2000, true}},
	} {
		var m Digests
		for _, s := range steps {
			if s.index <= m.Next {
				t.Fatalf("%s: Next = %d, want below the entry's index", name, m.Next)
			}
			if got, known := m.Advance(s.index); got != s.wantIndex && s.wantKnown || known != s.wantKnown {
				t.Errorf("%s: Advance(%d) = %d, %v, which differs from the expected step", name, s.index, got, known)
			}
		}
	}
}

func TestDigestsAddEvictsOldest(t *testing.T) {
	var m Digests
	for i := range uint64(100) {
		m.Add(Digest{i, i})
	}
	if n := len(m.All); n != maxDigests || m.All[0].Index != 100-maxDigests || m.All[n-1].Index != 99 {
		t.Errorf("digests = %v, want the latest maxDigests", m.All)
	}
	if got := testing.AllocsPerRun(100, func() { m.Add(Digest{1, 1}) }); got > 0 {
		t.Errorf("Add allocates %v times, want 0", got)
	}
}

func TestCompareTrustsMajorityOrLeader(t *testing.T) {
	digestsOf := func(digests ...uint64) (out []Digest) {
		for i, d := range digests {
			out = append(out, Digest{uint64(i+1) * 1000, d})
		}
		return out
	}
	type remotes map[mq.NodeID]remoteState
	for name, c := range map[string]struct {
		local      State
		remotes    remotes
		replicas   int
		mismatches int
		localWrong bool
	}{
		"all agree":                               {State{Digests: digestsOf(1, 2)}, remotes{"a": {0, digestsOf(1, 2)}, "b": {9, digestsOf(1)}}, 3, 0, false},
		"two others agree":                        {State{Digests: digestsOf(1, 2)}, remotes{"a": {0, digestsOf(1, 3)}, "b": {0, digestsOf(1, 3)}}, 3, 2, true},
		"local leader is outvoted":                {State{Digests: digestsOf(1, 2), LeaderTerm: 5, LastLedTerm: 5}, remotes{"a": {0, digestsOf(1, 3)}, "b": {0, digestsOf(1, 3)}}, 3, 2, true},
		"a remote replica is wrong":               {State{Digests: digestsOf(1, 2)}, remotes{"a": {0, digestsOf(1, 3)}, "b": {7, digestsOf(1, 2)}}, 3, 1, false},
		"all differ":                              {State{Digests: digestsOf(1)}, remotes{"a": {0, digestsOf(2)}, "b": {7, digestsOf(3)}}, 3, 2, false},
		"third replica does not respond":          {State{Digests: digestsOf(1)}, remotes{"a": {7, digestsOf(2)}}, 3, 1, false},
		"third replica is behind":                 {State{Digests: digestsOf(1, 2)}, remotes{"a": {7, digestsOf(1, 3)}, "b": {0, digestsOf(1)}}, 3, 1, false},
		"no common index":                         {State{Digests: digestsOf(1)}, remotes{"a": {7, []Digest{{2000, 4}}}}, 3, 0, false},
		"two replicas, local is follower":         {State{Digests: digestsOf(1)}, remotes{"a": {7, digestsOf(2)}}, 2, 1, true},
		"two replicas, local is leader":           {State{Digests: digestsOf(1), LeaderTerm: 7, LastLedTerm: 7}, remotes{"a": {0, digestsOf(2)}}, 2, 1, false},
		"two replicas, no leader":                 {State{Digests: digestsOf(1), LastLedTerm: 7}, remotes{"a": {0, digestsOf(2)}}, 2, 1, false},
		"two replicas, local led a later term":    {State{Digests: digestsOf(1), LastLedTerm: 8}, remotes{"a": {7, digestsOf(2)}}, 2, 1, false},
		"two replicas, local led an earlier term": {State{Digests: digestsOf(1), LastLedTerm: 6}, remotes{"a": {7, digestsOf(2)}}, 2, 1, true},
		"two of four replicas are no majority":    {State{Digests: digestsOf(1)}, remotes{"a": {7, digestsOf(2)}, "b": {0, digestsOf(2)}}, 4, 2, false},
	} {
		got := findMismatches(c.local, c.remotes, c.replicas)
		if len(got) != c.mismatches || slices.ContainsFunc(got, func(d mismatch) bool { return d.localWrong }) != c.localWrong {
			t.Errorf("%s: findMismatches = %+v, want %d mismatches and localWrong = %v", name, got, c.mismatches, c.localWrong)
		}
	}
}

func TestMalformedDigestsAreRefused(t *testing.T) {
	if states, err := digestsCall.ParseResponse([]byte{1, 0, 200}); err == nil || states != nil {
		t.Errorf("got %v, %v", states, err)
	}
}
