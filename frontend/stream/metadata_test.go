package stream

import (
	"slices"
	"testing"
)

func TestStreamAddresses(t *testing.T) {
	self, b, c := Address{"a", 1}, Address{"b", 1}, Address{"b", 2}
	nodes := []string{"b", "a", "c"}
	for name, test := range map[string]struct {
		nodes []string
		peers map[string]Address
		want  []Address
	}{
		"nothing advertised":           {nodes, nil, []Address{self}},
		"each node has an address":     {nodes, map[string]Address{"b": b, "c": c}, []Address{b, self, c}},
		"one load balancer":            {nodes, map[string]Address{"b": self, "c": self}, []Address{self}},
		"an unreachable leader":        {nodes, map[string]Address{"c": c}, []Address{self, c}},
		"no replica on the local node": {[]string{"c", "b"}, map[string]Address{"b": b, "c": c}, []Address{c, b}},
		"no known node":                {nil, map[string]Address{"b": b}, []Address{self}},
	} {
		if got := addressesOf(test.nodes, self, test.peers); !slices.Equal(got, test.want) {
			t.Errorf("%s: got %v, want %v", name, got, test.want)
		}
	}
}
