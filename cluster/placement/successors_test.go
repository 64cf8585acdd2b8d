package placement

import (
	"slices"
	"strings"
	"testing"
)

func TestSuccessions(t *testing.T) {
	// The first letter of an ID is the node's name.
	for _, tt := range []struct {
		name, running, down, drained string
		groups, want                 []string
	}{
		{"all groups move at once", "a b c2", "c1", "", []string{"a b c1", "a b c1"}, []string{"a b c2", "a b c2"}},
		{"another name inherits nothing", "a b d", "c1", "", []string{"a b c1"}, nil},
		{"two running nodes share a name", "a b c1 c2", "", "", []string{"a b c1"}, nil},
		{"several running nodes have the name", "a b c2 c3", "c1", "", []string{"a b c1"}, nil},
		{"both have a replica", "a c2", "c1", "", []string{"a c1 c2"}, nil},
		{"more nodes than replicas", "a b c2 d", "c1", "", []string{"a b d", "a c1 d"}, []string{"a c2 d"}},
		{"the successor is lost too", "a b c3", "c1 c2", "", []string{"a b c1", "a b c2"}, []string{"a b c3", "a b c3"}},
		{"the successor is drained", "a b c2", "c1", "c2", []string{"a b c1"}, nil},
		{"two of five replicas are lost", "a b c d2 e2", "d1 e1", "", []string{"a b c d1 e1"}, []string{"a b c d2 e1"}},
		{"a group has lost its majority", "a b c d2 e2", "d1 e1", "", []string{"a b d1", "a d1 e1"}, nil},
		{"the only replica is lost", "a b c2", "c1", "", []string{"c1"}, nil},
	} {
		var nodes []Node
		for _, id := range strings.Fields(tt.running) {
			nodes = append(nodes, Node{ID: id, Name: id[:1], Alive: true, Cordoned: id == tt.drained})
		}
		for _, id := range strings.Fields(tt.down) {
			nodes = append(nodes, Node{ID: id, Name: id[:1]})
		}
		var groups []Group
		for i, replicas := range tt.groups {
			groups = append(groups, Group{ID: uint64(i + 1), Replicas: strings.Fields(replicas)})
		}
		var got []string
		for _, m := range Successions(nodes, groups) {
			got = append(got, strings.Join(m.Replicas, " "))
		}
		if !slices.Equal(got, tt.want) {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
	}
}
