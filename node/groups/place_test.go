package groups

import (
	"strings"
	"testing"
)

func TestVotersMatch(t *testing.T) {
	for _, tt := range []struct {
		name, voters, replicas, excused string
		want                            bool
	}{
		{"same members", "a b c", "c b a", "a", true},
		{"addition pending", "a b", "a b c", "a", false},
		{"removal pending", "a b c d", "a b c", "a", false},
		{"departing node was lost while joining", "a b x", "a b z", "z", true},
		{"two excused nodes were lost while joining", "a b c", "a b c y z", "y z", true},
		{"another node was lost while joining", "a b x", "a b z", "a", false},
		{"departing node votes and another removal is pending", "a b x z", "a b z", "z", false},
	} {
		if got := votersMatch(strings.Fields(tt.voters), strings.Fields(tt.replicas), strings.Fields(tt.excused)); got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
