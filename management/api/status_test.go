package api

import (
	"bytes"
	"slices"
	"strings"
	"testing"
)

func allHealthy(string, uint64) bool { return true }

func TestCriticalWhenOthersLackMajority(t *testing.T) {
	for _, c := range []struct {
		aliveNodes string // a subset of the nodes a to e; a is the responding node
		replicas   []string
		want       bool
	}{
		{"abc", []string{"a", "b", "c"}, false}, {"ab", []string{"a", "b", "c"}, true}, {"ab", []string{"b", "c", "d"}, false},
		{"abcd", []string{"a", "b", "c", "d", "e"}, false}, {"abc", []string{"a", "b", "c", "d", "e"}, true}, {"a", []string{"a"}, false}, {"ab", []string{"a", "b"}, true},
	} {
		s := Status{NodeID: "a", Groups: []Group{{ID: 7, Replicas: c.replicas}}}
		for _, id := range "abcde" {
			s.Members = append(s.Members, Member{ID: string(id), Alive: bytes.ContainsRune([]byte(c.aliveNodes), id)})
		}
		if got := s.Critical(allHealthy); len(got) > 0 != c.want {
			t.Errorf("alive nodes %s, replicas %q: Critical = %d, want critical = %v", c.aliveNodes, c.replicas, got, c.want)
		}
	}
}

func TestCriticalIgnoresLaggingReplica(t *testing.T) {
	s := Status{NodeID: "a", Groups: []Group{{ID: 7, Replicas: []string{"a", "b", "c"}}, {ID: 8, Replicas: []string{"a", "b", "c"}}}}
	for _, id := range s.Groups[0].Replicas {
		s.Members = append(s.Members, Member{ID: id, Alive: true})
	}
	if got := s.Critical(func(node string, group uint64) bool { return node != "c" || group != 8 }); !slices.Equal(got, []uint64{8}) {
		t.Errorf("Critical = %d, want [8], where c lags", got)
	}
}

func TestCriticalCountsOnlyVoters(t *testing.T) {
	s := Status{NodeID: "a", Groups: []Group{{Replicas: []string{"a", "b", "c", "d", "e", "f", "g"}, Voters: []string{"a", "b", "c", "d", "e"}}}}
	for _, id := range s.Groups[0].Replicas {
		s.Members = append(s.Members, Member{ID: id, Alive: id != "b" && id != "c"})
	}
	if len(s.Critical(allHealthy)) == 0 {
		t.Error("node is not critical, although only two of five voters would remain")
	}
	if s.NodeID = "g"; len(s.Critical(allHealthy)) > 0 {
		t.Error("non-voting node is critical")
	}
}

func TestCriticalCountsIncomingSixthReplica(t *testing.T) {
	s := Status{NodeID: "f", Groups: []Group{{ID: 1, Replicas: []string{"a", "b", "c", "e", "f"}, Voters: []string{"a", "b", "c", "d", "e"}}}}
	for _, id := range []string{"a", "b", "c", "f"} {
		s.Members = append(s.Members, Member{ID: id, Alive: true})
	}
	if len(s.Critical(allHealthy)) == 0 {
		t.Error("node is not critical, although only three of six voters would remain after its promotion")
	}
}

func TestCriticalSingleVoterInGrownCluster(t *testing.T) {
	for _, c := range []struct {
		name, respondingNode string
		replicas             []string
		want                 bool
	}{
		{"only voter, no other replicas", "a", []string{"a"}, true},
		{"only voter, with non-voting replicas", "a", []string{"a", "b", "c"}, true},
		{"non-voting replica", "b", []string{"a", "b", "c"}, true},
		{"a node without a replica", "c", []string{"a", "b"}, false},
	} {
		s := Status{NodeID: c.respondingNode, Groups: []Group{{ID: 1, Replicas: c.replicas, Voters: []string{"a"}}},
			Members: []Member{{ID: "a", Alive: true}, {ID: "b", Alive: true}, {ID: "c", Alive: true}}}
		if got := s.Critical(allHealthy); len(got) > 0 != c.want {
			t.Errorf("%s: Critical = %d, want critical = %v", c.name, got, c.want)
		}
	}
}

func TestCriticalCountsLearnerAsVoter(t *testing.T) {
	for _, cAlive := range []bool{true, false} {
		s := Status{NodeID: "d", Groups: []Group{{Replicas: []string{"a", "b", "d"}, Voters: []string{"a", "b", "c"}}},
			Members: []Member{{ID: "a", Alive: true}, {ID: "b", Alive: true}, {ID: "c", Alive: cAlive}, {ID: "d", Alive: true}}}
		if got := s.Critical(allHealthy); len(got) == 0 != cAlive {
			t.Errorf("replaced voter alive = %v: Critical = %d, want a critical group only if that voter is down", cAlive, got)
		}
	}
}

func TestReplacementWarnings(t *testing.T) {
	running, lost, other := Member{ID: "1", Name: "a", Alive: true}, Member{ID: "2", Name: "a"}, Member{ID: "3", Name: "b"}
	for _, c := range []struct {
		members []Member
		want    []string
	}{
		{[]Member{running, other}, nil},
		{[]Member{running, lost, other}, []string{"a"}},
		{[]Member{running, lost, {ID: "4", Name: "a"}}, []string{"2", "4"}},
	} {
		var got []string
		for _, warning := range ReplacementWarnings(c.members) {
			_, argument, _ := strings.Cut(warning, "warren ctl forget_cluster_node ")
			got = append(got, argument)
		}
		if !slices.Equal(got, c.want) {
			t.Errorf("members %+v: the warnings suggest removing %q, want %q", c.members, got, c.want)
		}
	}
}
