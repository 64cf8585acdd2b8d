package recovery

import (
	"slices"
	"strings"
	"testing"

	"warren/cluster/raftgroup"
)

var fiveNodes = []string{"a", "b", "c", "d", "e"}

// newReport returns the report of one of five nodes, with the given replicas in term 7.
func newReport(node string, replicas ...raftgroup.ReplicaState) Report {
	r := Report{
		Format: Format, Node: node, Cluster: "k", Names: map[string]string{"a": "A", "b": "B", "c": "C", "d": "D", "e": "E"},
		Groups: []Group{{ID: 1, Replicas: []string{"a", "c", "d"}, Queues: 3}, {ID: 2, Replicas: []string{"c", "d", "e"}, Queues: 2}},
	}
	for _, s := range replicas {
		s.Term = 7
		r.Replicas = append(r.Replicas, s)
	}
	return r
}

func metadataReplica(lastTerm, lastIndex uint64) raftgroup.ReplicaState {
	return raftgroup.ReplicaState{LastTerm: lastTerm, LastIndex: lastIndex, Voters: fiveNodes}
}

func TestDecidePicksNewestReplicaInAnyReportOrder(t *testing.T) {
	a := newReport("a", metadataReplica(6, 100), raftgroup.ReplicaState{Group: 1, LastTerm: 2, LastIndex: 9, Voters: []string{"a", "c", "d"}})
	b := newReport("b", metadataReplica(7, 90))
	p, err := Decide([]Report{a, b})
	if err != nil {
		t.Fatal(err)
	}
	q, err := Decide([]Report{b, a})
	if err != nil || q.Incarnation != p.Incarnation || q.Term != p.Term || !slices.Equal(q.Groups, p.Groups) {
		t.Errorf("Decide with reversed reports = %+v, %v; want the same plan", q, err)
	}
	if want := []Outcome{{Alone: "b"}, {Group: 1, Alone: "a", Queues: 3}, {Group: 2, Gone: true, Queues: 2}}; !slices.Equal(p.Groups, want) {
		t.Errorf("outcomes = %+v, want %+v", p.Groups, want)
	}
	if !slices.Equal(p.Lost, []string{"c", "d", "e"}) || p.Term <= 7 || p.Metadata != 90 {
		t.Errorf("plan = %+v, want c, d and e lost, a term above 7 and metadata index 90", p)
	}
}

// Two of five nodes are lost, and with them two of a group's three replicas.
func TestDecideRecoversGroupWhenClusterHasMajority(t *testing.T) {
	queueReplica := func(group uint64, voters ...string) raftgroup.ReplicaState {
		return raftgroup.ReplicaState{Group: group, LastTerm: 3, LastIndex: 5, Voters: voters}
	}
	group1, group2 := queueReplica(1, "a", "c", "d"), queueReplica(2, "c", "d", "e")
	a, b, c := newReport("a", metadataReplica(7, 90), group1), newReport("b", metadataReplica(7, 91)), newReport("c", metadataReplica(7, 90), group1, group2)
	p, err := Decide([]Report{a, b, c})
	if err != nil {
		t.Fatal(err)
	}
	if want := []Outcome{{}, {Group: 1, Queues: 3}, {Group: 2, Alone: "c", Queues: 2}}; !slices.Equal(p.Groups, want) {
		t.Errorf("outcomes = %+v, want %+v", p.Groups, want)
	}
	if !slices.Equal(p.Lost, []string{"d", "e"}) || p.Metadata != 91 {
		t.Errorf("plan = %+v, want d and e lost and metadata index 91", p)
	}
	for _, r := range []*Report{&a, &b, &c} {
		r.Groups = r.Groups[:1]
	}
	if _, err := Decide([]Report{a, b, c}); err == nil || !strings.Contains(err.Error(), "a majority of the cluster and of each group") {
		t.Errorf("Decide() without the group that lost its majority = %v, want an error that no recovery is needed", err)
	}
}

func TestDecideRejectsRemovedNode(t *testing.T) {
	a, b := newReport("a", metadataReplica(7, 100)), newReport("b", metadataReplica(6, 50), raftgroup.ReplicaState{Group: 2, LastTerm: 2, LastIndex: 9, Voters: []string{"b", "c", "d"}})
	delete(a.Names, "b")
	b.Dir = "/old/disk"
	for _, reports := range [][]Report{{a, b}, {b, a}} {
		if _, err := Decide(reports); err == nil || !strings.Contains(err.Error(), "node b with the data directory /old/disk was removed") {
			t.Errorf("Decide = %v, want an error that node b was removed", err)
		}
	}
}

func TestDecideMarksRetiredReplicasOld(t *testing.T) {
	group2Replica := func(voters ...string) raftgroup.ReplicaState { // the metadata places this group on c, d and e
		return raftgroup.ReplicaState{Group: 2, LastTerm: 2, LastIndex: 9, Voters: voters}
	}
	newer := group2Replica("c", "d", "e")
	newer.LastIndex++
	for _, c := range []struct {
		name    string
		reports []Report
		want    Outcome
	}{
		{"node was down when its replica moved", []Report{newReport("a", metadataReplica(7, 100), group2Replica("a", "c", "d")), newReport("b", metadataReplica(7, 101))},
			Outcome{Group: 2, Alone: "a", Old: true, Queues: 2}},
		{"majority of the former replicas", []Report{newReport("a", metadataReplica(7, 100), group2Replica("a", "b", "d")), newReport("b", metadataReplica(7, 101), group2Replica("a", "b", "d"))},
			Outcome{Group: 2, Old: true, Queues: 2}},
		{"one current replica survives", []Report{newReport("a", metadataReplica(7, 100), group2Replica("a", "c", "d")), newReport("c", metadataReplica(7, 101), newer)},
			Outcome{Group: 2, Alone: "c", Queues: 2}},
	} {
		p, err := Decide(c.reports)
		if err != nil {
			t.Fatal(err)
		}
		if got := p.Groups[2]; got != c.want {
			t.Errorf("%s: got %+v, want %+v", c.name, got, c.want)
		}
	}
}

func TestDifferentReportsYieldDifferentIncarnations(t *testing.T) {
	a, b := newReport("a", metadataReplica(7, 90)), newReport("b", metadataReplica(7, 90))
	planA, err := Decide([]Report{a})
	if err != nil {
		t.Fatal(err)
	}
	planB, err := Decide([]Report{b})
	if err != nil || planA.Incarnation == planB.Incarnation || planA.Incarnation == a.Incarnation {
		t.Errorf("incarnations = %d and %d, err = %v; want distinct new ones", planA.Incarnation, planB.Incarnation, err)
	}
}

func TestDecideRejectsInvalidReports(t *testing.T) {
	healthy := func(node string) Report { return newReport(node, metadataReplica(7, 90)) }
	oldFormat, otherCluster, recovered := healthy("b"), healthy("b"), healthy("b")
	oldFormat.Format, otherCluster.Cluster, recovered.Incarnation = 0, "other", 5
	unusable := newReport("a", raftgroup.ReplicaState{Unfit: "it is not whole"})
	for want, reports := range map[string][]Report{
		"none of these nodes has intact metadata": {unusable},
		"has format 0":                    {healthy("a"), oldFormat},
		"belong to different clusters":    {healthy("a"), otherCluster},
		"only one of the nodes a and b":   {healthy("a"), recovered},
		"there are two reports of node a": {healthy("a"), healthy("a")},
		"node a is not in a cluster yet":  {{Format: Format, Node: "a"}},
	} {
		if _, err := Decide(reports); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
	}
}

func TestDecideUsesMajorityOfEachGroupSize(t *testing.T) {
	for _, c := range []struct{ voters, survivors, wantAlone string }{
		{"abc", "ab", ""}, {"abc", "ad", "a"},
		{"abcd", "abc", ""}, {"abcd", "ab", "b"}, {"abcd", "abe", "b"},
		{"abcde", "abc", ""}, {"abcde", "ab", "b"}, {"abcde", "e", "e"},
	} {
		voters, states := strings.Split(c.voters, ""), map[string]raftgroup.ReplicaState{}
		for i, node := range strings.Split(c.survivors, "") {
			if slices.Contains(voters, node) {
				states[node] = raftgroup.ReplicaState{Group: 1, LastTerm: 2, LastIndex: uint64(10 + i), Voters: voters}
			}
		}
		if got, _ := decideOutcome(Group{ID: 1, Replicas: voters}, states); got != (Outcome{Group: 1, Alone: c.wantAlone}) {
			t.Errorf("voters %s, survivors %s: outcome = %+v, want Alone = %q", c.voters, c.survivors, got, c.wantAlone)
		}
	}
}

// While a group shrinks, the removed replicas still list five voters, of which three have survived.
func TestDecideCountsVotersOfNewestReplica(t *testing.T) {
	stale := raftgroup.ReplicaState{Group: 1, LastTerm: 2, LastIndex: 9, Voters: fiveNodes}
	newest := raftgroup.ReplicaState{Group: 1, LastTerm: 2, LastIndex: 11, Voters: fiveNodes[:3]}
	got, _ := decideOutcome(Group{ID: 1, Replicas: fiveNodes[:3]}, map[string]raftgroup.ReplicaState{"a": newest, "d": stale, "e": stale})
	if want := (Outcome{Group: 1, Alone: "a"}); got != want {
		t.Errorf("outcome = %+v, want %+v", got, want)
	}
}
