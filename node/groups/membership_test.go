package groups

import (
	"strings"
	"testing"

	"warren/cluster/raftgroup"
)

// parseServers reads "a b-": b is a member that does not vote.
func parseServers(s string) (out []raftgroup.Server) {
	for _, id := range strings.Fields(s) {
		out = append(out, raftgroup.Server{ID: strings.TrimSuffix(id, "-"), Voter: !strings.HasSuffix(id, "-")})
	}
	return out
}

func TestMembershipNextChange(t *testing.T) {
	for _, tt := range []struct {
		name, has, want, caughtUp string
		votersMax                 int
		removeOnlyGone            bool
		next                      change
	}{
		{"all is as it should be", "a b c", "a b c", "", 3, false, change{}},
		{"who is missing is added first", "a", "a b", "", 3, false, change{changeAdd, "b"}},
		{"and votes when it has caught up", "a b-", "a b", "b", 3, false, change{changePromote, "b"}},
		{"but not before", "a b-", "a b", "", 3, false, change{}},
		{"one that is behind keeps no other back", "a b- c-", "a b c", "c", 3, false, change{changePromote, "c"}},
		{"nobody goes before the new one votes", "a b c d-", "a b d", "", 3, false, change{}},
		{"then it goes", "a b c d", "a b d", "b", 3, false, change{changeRemove, "c"}},
		{"unless the others are behind", "a b e", "a b", "", 3, false, change{}},
		{"a voter stays if its replacement is gone", "a b c x-", "a b", "b", 3, false, change{changeRemove, "x"}},
		{"unless an operator removes it", "a b e", "a b", "b", 3, false, change{changeRemove, "e"}},
		{"when one of three is, two are enough", "a b c d", "a b d", "d", 3, false, change{changeRemove, "c"}},
		{"who has no vote is not needed", "a b c-", "a b", "", 3, false, change{changeRemove, "c"}},
		{"nor who is down for good", "a b x", "a b", "", 3, false, change{changeRemove, "x"}},
		{"who is up for now is", "a b y", "a b", "", 3, false, change{}},
		{"the leader hands over before it goes", "a b c", "b c", "", 3, false, change{kind: changeLeave}},
		{"after the others", "a b c d", "c d", "", 3, false, change{kind: changeLeave}},
		{"no wish is no order to empty the group", "a b c", "", "", 3, false, change{}},
		{"no more than so many vote", "a b c d e f-", "a b c d e f", "f", 5, true, change{}},
		{"in the metadata nobody goes by himself", "a b c-", "b", "", 5, true, change{}},
		{"an unwanted voter does not count", "a b x c-", "a b c", "c", 3, false, change{changePromote, "c"}},
		{"a lost node's vote does not count against four", "a b c z", "a b c z", "b", 5, true, change{changeDemote, "z"}},
		{"but if they are behind, it may be needed", "a b c z", "a b c z", "", 5, true, change{}},
		{"nor does it get one, or keep anybody back", "a b c z- x", "a b c z", "z", 5, true, change{changeRemove, "x"}},
		{"another one votes instead", "a b c d z e-", "a b c d e z", "b c e", 5, true, change{changeDemote, "z"}},
		{"of three it may be needed again", "a b z", "a b z", "", 5, true, change{}},
		{"but one that was removed for good", "a b c x", "a b c", "", 5, true, change{changeRemove, "x"}},
	} {
		m := membership{gone: []string{"x", "y"}, up: []string{"b", "c", "d", "e", "y"}, leaving: []string{"e"}, lost: []string{"z"}, servers: parseServers(tt.has), want: strings.Fields(tt.want), self: "a", votersMax: tt.votersMax, removeOnlyGone: tt.removeOnlyGone}
		got := m.nextChange(func(id string) bool { return strings.Contains(tt.caughtUp, id) })
		if got != tt.next {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.next)
		}
	}
}
