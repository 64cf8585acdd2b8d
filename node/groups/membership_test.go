package groups

import (
	"strings"
	"testing"

	"warren/cluster/placement"
	"warren/cluster/raftgroup"
)

// parseServers parses a list such as "a b-", where the suffix "-" marks a nonvoter.
func parseServers(s string) (out []raftgroup.Server) {
	for _, id := range strings.Fields(s) {
		out = append(out, raftgroup.Server{ID: strings.TrimSuffix(id, "-"), Voter: !strings.HasSuffix(id, "-")})
	}
	return out
}

func TestMembershipNextChange(t *testing.T) {
	for _, tt := range []struct {
		name, servers, desired, caughtUp string
		votersMax                        int
		removeOnlyForgotten              bool
		wantChange                       change
	}{
		{"no change needed", "a b c", "a b c", "", 3, false, change{}},
		{"missing member is added first", "a", "a b", "", 3, false, change{changeAdd, "b"}},
		{"caught-up nonvoter is promoted", "a b-", "a b", "b", 3, false, change{changePromote, "b"}},
		{"lagging nonvoter is not promoted", "a b-", "a b", "", 3, false, change{}},
		{"lagging nonvoter does not block another", "a b- c-", "a b c", "c", 3, false, change{changePromote, "c"}},
		{"no removal before the replacement votes", "a b c d-", "a b d", "", 3, false, change{}},
		{"removal after the replacement votes", "a b c d", "a b d", "b", 3, false, change{changeRemove, "c"}},
		{"no removal while the others lag", "a b e", "a b", "", 3, false, change{}},
		{"a voter stays if its replacement is gone", "a b c x-", "a b", "b", 3, false, change{changeRemove, "x"}},
		{"leaving voter is removed without a replacement", "a b e", "a b", "b", 3, false, change{changeRemove, "e"}},
		{"two of three caught up allow a removal", "a b c d", "a b d", "d", 3, false, change{changeRemove, "c"}},
		{"nonvoter is removed", "a b c-", "a b", "", 3, false, change{changeRemove, "c"}},
		{"forgotten voter is removed if down", "a b x", "a b", "", 3, false, change{changeRemove, "x"}},
		{"forgotten voter is kept while up and needed", "a b y", "a b", "", 3, false, change{}},
		{"unwanted leader transfers leadership", "a b c", "b c", "", 3, false, change{kind: changeLeave}},
		{"unwanted leader transfers with another removal pending", "a b c d", "c d", "", 3, false, change{kind: changeLeave}},
		{"empty desired set changes nothing", "a b c", "", "", 3, false, change{}},
		{"voter limit is respected", "a b c d e f-", "a b c d e f", "f", 5, true, change{}},
		{"metadata group keeps unlisted members", "a b c-", "b", "", 5, true, change{}},
		{"an unwanted voter does not count", "a b x c-", "a b c", "c", 3, false, change{changePromote, "c"}},
		{"lost voter of four is demoted", "a b c z", "a b c z", "b", 5, true, change{changeDemote, "z"}},
		{"lost voter is kept while the others lag", "a b c z", "a b c z", "", 5, true, change{}},
		{"lost nonvoter is not promoted and blocks no removal", "a b c z- x", "a b c z", "z", 5, true, change{changeRemove, "x"}},
		{"lost voter is demoted before its replacement is promoted", "a b c d z e-", "a b c d e z", "b c e", 5, true, change{changeDemote, "z"}},
		{"lost voter of three is kept", "a b z", "a b z", "", 5, true, change{}},
		{"a predecessor votes until its successor has caught up", "a b p s-", "a b s", "b", 3, false, change{}},
		{"a predecessor is demoted before its successor is promoted", "a b p s-", "a b s", "b s", 3, false, change{changeDemote, "p"}},
		{"a successor is promoted after that", "a b p- s-", "a b s", "b s", 3, false, change{changePromote, "s"}},
		{"a predecessor votes while the others lag", "a b p s-", "a b s", "s", 3, false, change{changePromote, "s"}},
		{"metadata group removes a forgotten member", "a b c x", "a b c", "", 5, true, change{changeRemove, "x"}},
	} {
		m := membership{forgottenIDs: []string{"x", "y"}, reachableIDs: []string{"b", "c", "d", "e", "y"}, leavingIDs: []string{"e"}, lostIDs: []string{"z"}, servers: parseServers(tt.servers), desiredIDs: strings.Fields(tt.desired), selfID: "a", quota: placement.Quota{Size: tt.votersMax, PerZone: tt.votersMax}, removeOnlyForgotten: tt.removeOnlyForgotten}
		m.predecessors = map[string][]string{"s": {"p"}}
		got := m.nextChange(func(id string) bool { return strings.Contains(tt.caughtUp, id) })
		if got != tt.wantChange {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.wantChange)
		}
	}
}

func TestMetadataVotersFollowZones(t *testing.T) {
	for _, tt := range []struct {
		name, servers, registered, down string
		want                            change
	}{
		{"a full zone gets no voter", "a1 a2 b1 c1 a3- b2-", "a1 a2 a3 b1 b2 c1", "", change{changePromote, "b2"}},
		{"the replacement is promoted first", "a1 a2 a3 b1 c1 b2-", "a1 a2 a3 b1 b2 c1", "", change{changePromote, "b2"}},
		{"the surplus voter is demoted last", "a1 a2 a3 b1 c1 b2", "a1 a2 a3 b1 b2 c1", "", change{changeDemote, "a2"}},
		{"four nodes have three voters", "a1 a2 b1 c1", "a1 a2 b1 c1", "", change{changeDemote, "a2"}},
		{"three voters are enough", "a1 a2- b1 c1", "a1 a2 b1 c1", "", change{}},
		{"no demotion while a voter is down", "a1 a2 a3 b1 c1", "a1 a2 a3 b1 c1", "c1", change{}},
		{"no demotion before all nodes have registered", "a1 a2 b1 b2 c1", "a1 a2 b1 c1", "", change{}},
	} {
		m := membership{servers: parseServers(tt.servers), selfID: "a1"}
		var nodes []placement.Node
		for _, id := range strings.Fields(tt.registered) {
			nodes = append(nodes, placement.Node{ID: id, Zone: id[:1], Alive: id != tt.down})
		}
		for _, s := range m.servers {
			if s.ID != tt.down {
				m.reachableIDs = append(m.reachableIDs, s.ID)
			}
		}
		m.setMetadataMembers(nodes)
		if got := m.nextChange(func(id string) bool { return id != tt.down }); got != tt.want {
			t.Errorf("%s: got %v, want %v", tt.name, got, tt.want)
		}
	}
}
