package placement

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"
)

// zonedNodes parses a list such as "a1 a2 b1". A node's zone is its first letter, except that x is no zone.
func zonedNodes(list string) []Node {
	nodes := liveNodes(strings.Fields(list)...)
	for i, n := range nodes {
		nodes[i].Zone = strings.TrimPrefix(n.ID[:1], "x")
	}
	return nodes
}

func TestQuotaOf(t *testing.T) {
	for _, c := range []struct {
		nodes string
		rf    int
		want  Quota
	}{
		{"x1 x2 x3 x4", 5, Quota{4, 4}},
		{"a1 a2 a3", 3, Quota{3, 3}},
		{"a1 a2 a3 b1", 3, Quota{3, 2}},
		{"a1 a2 b1 b2 c1 c2", 3, Quota{3, 1}},
		{"a1 a2 b1 b2 c1", 5, Quota{5, 2}},
		{"a1 a2 a3 b1 c1", 5, Quota{3, 1}},
		{"a1 a2 b1 c1", 5, Quota{3, 1}},
		{"a1 b1 c1 d1", 5, Quota{4, 1}},
		{"a1 a2 a3 b1 c1 x1", 5, Quota{5, 2}},
	} {
		if got := QuotaOf(zonedNodes(c.nodes), c.rf); got != c.want {
			t.Errorf("%d replicas on %s: got %+v, want %+v", c.rf, c.nodes, got, c.want)
		}
	}
}

func TestPlanWithZonesAndSizes(t *testing.T) {
	for _, c := range []struct {
		name, nodes, down, lost, replicas string
		rf                                int
		want                              string
	}{
		{"growth fills another zone", "a1 a2 b1 c1", "", "", "a1 b1", 3, "1 on a1 b1 c1"},
		{"a wrong zone is better than a missing replica", "a1 a2 b1 c1", "c1", "", "a1 b1", 3, "1 on a1 a2 b1"},
		{"a crowded zone gives up a follower", "a1 a2 b1 c1", "", "", "a1 a2 b1", 3, "1 on a1 b1 c1"},
		{"repair waits for the missing zone", "a1 a2 b1 b2 c1", "c1", "", "a1 a2 b1", 3, ""},
		{"a lost node is replaced within its zone", "a1 a2 b1 c1 c2", "c1", "c1", "a1 b1 c1", 3, "1 on a1 b1 c2"},
		{"growth to five waits until it can finish", "x1 x2 x3 x4 x5", "x5", "", "x1 x2 x3", 5, ""},
		{"a group without a majority does not grow", "x1 x2 x3 x4 x5", "x4 x5", "", "x1 x4 x5", 5, ""},
		{"an outage does not shrink a group", "a1 a2 b1 b2 c1", "a2", "a2", "a1 a2 b1 b2 c1", 5, ""},
		{"shrinking keeps every zone", "a1 b1 b2 c1", "", "", "a1 b1 b2 c1", 3, "1 on a1 b2 c1"},
		{"shrinking drops a node that is down first", "x1 x2 x3 x4 x5", "x4", "", "x1 x2 x3 x4 x5", 3, "1 on x1 x2 x3 x5"},
		{"shrinking keeps a zone that is restarting", "a1 a2 b1 b2 c1", "c1", "", "a1 a2 b1 b2 c1", 3, "1 on a1 b1 b2 c1"},
		{"nothing shrinks before all nodes have registered", "x1 x2 x3", "", "", "x1 x2 x3 x4 x5", 5, ""},
	} {
		nodes, replicas := zonedNodes(c.nodes), strings.Fields(c.replicas)
		for i, n := range nodes {
			nodes[i].Alive, nodes[i].Leaving = !strings.Contains(c.down, n.ID), n.ID == c.lost
		}
		if got := formatMoves(Plan(nodes, []Group{queueGroup(1, replicas, replicas[0])}, c.rf)); got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}

// From any placement, the groups reach their size and survive any zone. A new cluster starts that way.
func TestZonesConverge(t *testing.T) {
	for seed := range uint64(500) {
		r := rand.New(rand.NewPCG(seed, 0))
		ids := []string{"a0", "b0", "c0"}
		for i := range r.IntN(7) {
			ids = append(ids, fmt.Sprintf("%c%d", "aaabbcd"[r.IntN(7)], i+1))
		}
		nodes, rf, groups := zonedNodes(strings.Join(ids, " ")), 3+2*r.IntN(2), make([]Group, 1+r.IntN(12))
		for i := range groups {
			groups[i].ID = uint64(i + 1)
			for _, n := range r.Perm(len(ids))[:1+r.IntN(min(5, len(ids)))] {
				groups[i].Replicas = append(groups[i].Replicas, ids[n])
			}
		}
		for step, moves := 0, Plan(nodes, groups, rf); len(moves) > 0; step, moves = step+1, Plan(nodes, groups, rf) {
			if step > 300 {
				t.Fatalf("seed %d: no convergence: %s", seed, formatMoves(moves))
			}
			for _, m := range moves {
				groups[m.Group-1].Replicas = m.Replicas
			}
		}
		placements := Layout(nodes, len(groups), rf)
		for _, g := range groups {
			placements = append(placements, g.Replicas)
		}
		for _, replicas := range placements {
			isFatal := func(lost string) bool {
				survivors := slices.DeleteFunc(slices.Clone(replicas), func(id string) bool { return id[0] == lost[0] })
				return len(survivors) <= len(replicas)/2
			}
			if len(replicas) != QuotaOf(nodes, rf).Size || slices.ContainsFunc(replicas, isFatal) {
				t.Fatalf("seed %d: %d replicas on %v give a group on %v", seed, rf, ids, replicas)
			}
		}
	}
}
