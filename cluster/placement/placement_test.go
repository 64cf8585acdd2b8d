package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

func liveNodes(ids ...string) (list []Node) {
	for _, id := range ids {
		list = append(list, Node{ID: id, Alive: true})
	}
	return list
}

// formatMoves formats a plan: "1 on a b" sets the replicas of group 1, and "1 to b" transfers its leadership.
func formatMoves(moves []Move) string {
	var out []string
	for _, m := range moves {
		if m.Kind == Transfer {
			out = append(out, fmt.Sprintf("%d to %s", m.Group, m.To))
		} else {
			out = append(out, fmt.Sprintf("%d on %s", m.Group, strings.Join(m.Replicas, " ")))
		}
	}
	return strings.Join(out, ", ")
}

func TestPlan(t *testing.T) {
	abc := []string{"a", "b", "c"}
	for _, c := range []struct {
		name   string
		nodes  []Node
		groups []Group
		rf     int
		want   string
	}{
		{"nothing to do", liveNodes("a", "b", "c"), []Group{queueGroup(1, abc, "a"), queueGroup(2, abc, "b"), queueGroup(3, abc, "c")}, 3, ""},
		{"no nodes", nil, []Group{queueGroup(1, abc, "a")}, 3, ""},
		{"single node", liveNodes("a"), []Group{queueGroup(1, []string{"a"}, "a"), queueGroup(2, []string{"a"}, "a")}, 3, ""},
		{"a group grows by one node", liveNodes("a", "b", "c"), []Group{queueGroup(1, []string{"a"}, "a")}, 3, "1 on a b"},
		{"growth picks the least loaded node", liveNodes("a", "b", "c"),
			[]Group{queueGroup(1, []string{"a", "b"}, "a"), queueGroup(2, []string{"a"}, "b")}, 2, "2 on a c"},
		{"growth is spread within one plan", liveNodes("a", "b", "c"),
			[]Group{queueGroup(1, []string{"a"}, ""), queueGroup(2, []string{"a"}, "")}, 2, "1 on a b, 2 on a c"},
		{"no replica is added to a dead node", []Node{{ID: "a", Alive: true}, {ID: "b"}}, []Group{queueGroup(1, []string{"a"}, "a")}, 3, ""},
		{"leaders are balanced", liveNodes("a", "b", "c"),
			[]Group{queueGroup(1, abc, "a"), queueGroup(2, abc, "a"), queueGroup(3, abc, "a")}, 3, "1 to b"},
		{"a leader imbalance of one is tolerated", liveNodes("a", "b"),
			[]Group{queueGroup(1, []string{"a", "b"}, "a")}, 2, ""},
		{"only replicas can lead", liveNodes("a", "b", "c")[:2],
			[]Group{queueGroup(1, []string{"a", "b"}, "a"), queueGroup(2, []string{"a", "b"}, "a")}, 2, "1 to b"},
		{"no transfer to a dead node", []Node{{ID: "a", Alive: true}, {ID: "b"}, {ID: "c"}},
			[]Group{queueGroup(1, abc, "a"), queueGroup(2, abc, "a")}, 3, ""},
		{"no transfer from a dead node", []Node{{ID: "a"}, {ID: "b", Alive: true}, {ID: "c", Alive: true}},
			[]Group{queueGroup(1, abc, "a"), queueGroup(2, abc, "a")}, 3, ""},
		{"no transfer to a cordoned node", []Node{{ID: "a", Alive: true}, {ID: "b", Alive: true, Cordoned: true}, {ID: "c", Alive: true}},
			[]Group{queueGroup(1, abc, "a"), queueGroup(2, abc, "a")}, 3, "1 to c"},
		{"a follower replica moves to the least loaded node", liveNodes("a", "b", "c"),
			[]Group{queueGroup(1, []string{"a", "b"}, "a"), queueGroup(2, []string{"a", "b"}, "b")}, 2, "1 on a c"},
		{"no rebalancing while a node is down", []Node{{ID: "a", Alive: true}, {ID: "b"}, {ID: "c", Alive: true}},
			[]Group{queueGroup(1, []string{"a", "b"}, "a"), queueGroup(2, []string{"a", "b"}, "a")}, 2, ""},
		{"a lost node is replaced", []Node{{ID: "a", Alive: true}, {ID: "b", Leaving: true}, {ID: "c", Alive: true}},
			[]Group{queueGroup(1, []string{"a", "b"}, "a")}, 2, "1 on a c"},
		{"a lost node without a replacement keeps its replica", []Node{{ID: "a", Alive: true}, {ID: "b", Leaving: true}},
			[]Group{queueGroup(1, []string{"a", "b"}, "a")}, 2, ""},
		{"a leaving node drops a replica that all others have", []Node{{ID: "a", Alive: true}, {ID: "b", Alive: true, Leaving: true}},
			[]Group{queueGroup(1, []string{"a", "b"}, "a")}, 2, "1 on a"},
		{"a leaving node keeps the last replica", []Node{{ID: "b", Alive: true, Leaving: true}},
			[]Group{queueGroup(1, []string{"b"}, "b")}, 2, ""},
		{"a leaving node waits for a cordoned node", append(liveNodes("a", "b"), Node{ID: "s", Alive: true, Leaving: true}, Node{ID: "z", Alive: true, Cordoned: true}),
			[]Group{queueGroup(1, []string{"a", "b", "s"}, "a")}, 3, ""},
		{"a leaving node waits for a node that is down", append(liveNodes("a", "b"), Node{ID: "s", Alive: true, Leaving: true}, Node{ID: "z"}),
			[]Group{queueGroup(1, []string{"a", "b", "s"}, "a")}, 3, ""},
		{"a leaving node waits for a lost node", append(liveNodes("a", "b"), Node{ID: "s", Alive: true, Leaving: true}, Node{ID: "z", Leaving: true}),
			[]Group{queueGroup(1, []string{"a", "b", "s"}, "a")}, 3, ""},
		{"a leaving node does not wait for another leaving node", append(liveNodes("a", "b"), Node{ID: "s", Alive: true, Leaving: true}, Node{ID: "z", Alive: true, Leaving: true}),
			[]Group{queueGroup(1, []string{"a", "b", "s"}, "a")}, 3, "1 on a b"},
		{"a lost node is evacuated before a leaving node", append(liveNodes("a", "z"), Node{ID: "s", Alive: true, Cordoned: true, Leaving: true}, Node{ID: "x", Leaving: true}),
			[]Group{queueGroup(1, []string{"a", "s", "x"}, "a")}, 3, "1 on a s z"},
		{"a leaving node is dropped before a restarting one", []Node{{ID: "a", Alive: true}, {ID: "b"}, {ID: "s", Alive: true, Leaving: true}},
			[]Group{queueGroup(1, []string{"a", "b", "s"}, "a")}, 3, "1 on a b"},
		{"a shrinking group does not delay a replacement", append(liveNodes("a", "b", "c"), Node{ID: "x", Leaving: true}),
			[]Group{queueGroup(1, abc, ""), queueGroup(2, []string{"a", "x"}, "")}, 2, "1 on b c, 2 on a b"},
		{"an unknown leader is left alone", liveNodes("a", "b", "c"),
			[]Group{queueGroup(1, abc, ""), queueGroup(2, abc, "")}, 3, ""},
	} {
		t.Run(c.name, func(t *testing.T) {
			if got := formatMoves(Plan(c.nodes, c.groups, c.rf)); got != c.want {
				t.Errorf("got %s, want %s", got, c.want)
			}
			slices.Reverse(c.nodes)
			slices.Reverse(c.groups)
			if got := formatMoves(Plan(c.nodes, c.groups, c.rf)); got != c.want {
				t.Errorf("in another order: got %s, want %s", got, c.want)
			}
		})
	}
}

func TestBlockers(t *testing.T) {
	members := append(liveNodes("a", "b", "c"), Node{ID: "s", Alive: true, Leaving: true}, Node{ID: "x"}, Node{ID: "y", Alive: true, Cordoned: true})
	for _, c := range []struct {
		name     string
		replicas []string
		want     string
	}{
		{"another node can take the replica", []string{"a", "b", "s"}, "[]"},
		{"only down or cordoned nodes could take the replica", []string{"a", "b", "c", "s"}, "[x y]"},
		{"another replica of the group is down", []string{"a", "s", "x"}, "[x]"},
		{"no replica on the leaving node", []string{"a", "b", "c"}, "[]"},
	} {
		if got := fmt.Sprint(Blockers(members, []Group{queueGroup(1, c.replicas, "a")}, "s", 3)); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
	if got := Blockers(members[:4], []Group{queueGroup(1, []string{"a", "b", "c", "s"}, "a")}, "s", 3); len(got) > 0 {
		t.Errorf("all staying nodes have a replica: got %s, want none", got)
	}
}

func TestReplaceable(t *testing.T) {
	for _, c := range []struct{ name, down, replicas, want string }{
		{"all up", "", "a b c", "[]"},
		{"one is down", "c", "a b c", "[c]"},
		{"two replicas down", "b c", "a b c", "[]"},
		{"two down, one without replicas", "b c", "a b d", "[b c]"},
		{"two of five replicas down", "b c", "a b c d e", "[b c]"},
		{"three down, one without replicas", "b c e", "a b c", "[e]"},
		{"two down, both without replicas", "d e", "a b c", "[d e]"},
	} {
		members := liveNodes("a", "b", "c", "d", "e")
		for i := range members {
			members[i].Alive = !strings.Contains(c.down, members[i].ID)
		}
		if got := fmt.Sprint(ReplaceableNodes(members, []Group{queueGroup(1, strings.Fields(c.replicas), "a")})); got != c.want {
			t.Errorf("%s: got %s, want %s", c.name, got, c.want)
		}
	}
}

func TestPlanConverges(t *testing.T) {
	ns := liveNodes("a", "b", "c", "d", "e")
	var groups []Group
	for id := uint64(1); id <= 12; id++ {
		groups = append(groups, queueGroup(id, []string{"a"}, "a"))
	}
	for step := 0; ; step++ {
		moves := Plan(ns, groups, 3)
		if len(moves) == 0 {
			break
		}
		if step > 200 {
			t.Fatalf("no convergence after %d steps: %v", step, moves)
		}
		m := moves[0]
		g := &groups[m.Group-1]
		if m.Kind == Replicate {
			g.Replicas = m.Replicas
		} else {
			g.Leader = m.To
		}
	}
	replicaCount, leaderCount := map[string]int{}, map[string]int{}
	for _, g := range groups {
		if len(g.Replicas) != 3 {
			t.Errorf("group %d has %v", g.ID, g.Replicas)
		}
		leaderCount[g.Leader]++
		for _, r := range g.Replicas {
			replicaCount[r]++
		}
	}
	for _, n := range ns {
		if leaderCount[n.ID] < 2 || leaderCount[n.ID] > 4 {
			t.Errorf("%s leads %d of 12 groups", n.ID, leaderCount[n.ID])
		}
		if replicaCount[n.ID] < 7 || replicaCount[n.ID] > 8 {
			t.Errorf("%s holds %d of 36 replicas", n.ID, replicaCount[n.ID])
		}
	}
}

// Plans converge for any nodes and placement, and never assign anything to an unavailable node.
func TestPlanConvergesRandomized(t *testing.T) {
	for seed := range uint64(2000) {
		r := rand.New(rand.NewPCG(seed, 0))
		ns := liveNodes(strings.Split("abcdefg", "")[:1+r.IntN(7)]...)
		for i := range ns {
			ns[i].Alive, ns[i].Cordoned, ns[i].Leaving = r.IntN(6) > 0, r.IntN(8) == 0, r.IntN(6) == 0
		}
		groups := make([]Group, 1+r.IntN(16))
		for i := range groups {
			groups[i].ID = uint64(i + 1)
			for _, n := range r.Perm(len(ns))[:1+r.IntN(min(3, len(ns)))] {
				groups[i].Replicas = append(groups[i].Replicas, ns[n].ID)
			}
			electLeader(&groups[i], ns)
		}
		initialState := fmt.Sprint(ns, groups)
		for step := 0; ; step++ {
			moves := Plan(ns, groups, 3)
			if len(moves) == 0 {
				break
			}
			if step > 300 {
				t.Fatalf("seed %d: no convergence from %s: %s", seed, initialState, formatMoves(moves))
			}
			m := moves[r.IntN(len(moves))] // groups and their leaders do not wait for each other
			g := &groups[m.Group-1]
			for _, n := range ns {
				isTarget := m.To == n.ID || slices.Contains(m.Replicas, n.ID) && !slices.Contains(g.Replicas, n.ID)
				if isTarget && (!n.Alive || n.Cordoned || n.Leaving) {
					t.Fatalf("seed %d: plan %s assigns to the unavailable node %s", seed, formatMoves(moves), n.ID)
				}
			}
			if m.Kind == Transfer {
				g.Leader = m.To
			} else if g.Replicas = m.Replicas; !slices.Contains(g.Replicas, g.Leader) {
				electLeader(g, ns)
			}
		}
		for _, g := range groups {
			if len(g.Replicas) == 0 {
				t.Fatalf("seed %d: group %d has no replica any more, from %s", seed, g.ID, initialState)
			}
		}
	}
}

// electLeader makes the first live replica the group's leader.
func electLeader(g *Group, ns []Node) {
	g.Leader = ""
	for _, n := range ns {
		if n.Alive && g.Leader == "" && slices.Contains(g.Replicas, n.ID) {
			g.Leader = n.ID
		}
	}
}

func TestSpread(t *testing.T) {
	for _, c := range []struct {
		members []string
		groups  int
		want    string
	}{
		{[]string{"a"}, 2, "[[a] [a]]"},
		{[]string{"b", "a"}, 2, "[[a b] [a b]]"},
		{[]string{"c", "a", "d", "b"}, 4, "[[a b c] [b c d] [a c d] [a b d]]"},
	} {
		if got := fmt.Sprint(Spread(c.members, c.groups, 3)); got != c.want {
			t.Errorf("%v: got %s, want %s", c.members, got, c.want)
		}
	}
}

func queueGroup(id uint64, replicas []string, leader string) Group {
	return Group{ID: id, Replicas: replicas, Leader: leader}
}

func TestKindsBalancedSeparately(t *testing.T) {
	ab := []string{"a", "b"}
	groups := []Group{queueGroup(1, ab, "a"), queueGroup(2, ab, "a"), {10001, ab, "b", true}, {10002, ab, "b", true}}
	if got := formatMoves(Plan(liveNodes("a", "b"), groups, 2)); got != "1 to b, 10001 to a" {
		t.Errorf("the plan is %q", got)
	}
}

func TestInitialReplicasPreferAvailableNodes(t *testing.T) {
	members := append(liveNodes("a"), Node{ID: "down"}, Node{ID: "leaves", Alive: true, Leaving: true}, Node{ID: "rests", Alive: true, Cordoned: true})
	for rf, want := range []string{"a", "a", "a rests", "a down rests", "a down rests"} {
		if got := strings.Join(InitialReplicas(members, nil, true, rf), " "); got != want {
			t.Errorf("%d replicas: got %q, want %q", rf, got, want)
		}
	}
}
