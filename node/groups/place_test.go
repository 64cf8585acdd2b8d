package groups

import (
	"strings"
	"testing"
)

func TestVotersMatch(t *testing.T) {
	for _, tt := range []struct {
		name, voters, replicas, departing string
		want                              bool
	}{
		{"all is as it should be", "a b c", "c b a", "a", true},
		{"one is on its way in", "a b", "a b c", "a", false},
		{"one is on its way out", "a b c d", "a b c", "a", false},
		{"who goes was lost on its way in, and relieves nobody", "a b x", "a b z", "z", true},
		{"another one was", "a b x", "a b z", "a", false},
		{"who goes votes, and another one is on its way out", "a b x z", "a b z", "z", false},
	} {
		if got := votersMatch(strings.Fields(tt.voters), strings.Fields(tt.replicas), tt.departing); got != tt.want {
			t.Errorf("%s: got %v", tt.name, got)
		}
	}
}
