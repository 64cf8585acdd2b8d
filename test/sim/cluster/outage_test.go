package cluster

import (
	"testing"

	"warren/management/api"
)

func TestCheckProgress(t *testing.T) {
	abc, bcd := []string{"a", "b", "c"}, []string{"b", "c", "d"}
	healthy := api.Group{Leader: "c", CommitIndex: 9, Voters: bcd}
	for name, test := range map[string]struct {
		c, d              api.Group // the replicas on the running nodes c and d
		proposed          []string
		approved, wantErr bool
	}{
		"a majority follows a leader":             {c: healthy, d: healthy},
		"the follower is stuck":                   {c: healthy, d: api.Group{Leader: "c", CommitIndex: 5, Voters: bcd}, wantErr: true},
		"the leader is down":                      {c: api.Group{Leader: "b", CommitIndex: 9, Voters: bcd}, d: api.Group{Leader: "b", CommitIndex: 9, Voters: bcd}, wantErr: true},
		"a replica has missed a change":           {c: api.Group{CommitIndex: 5, Voters: abc}, d: api.Group{CommitIndex: 9, Voters: bcd}, wantErr: true},
		"the change may be uncommitted":           {c: api.Group{CommitIndex: 9, Voters: abc}, d: api.Group{CommitIndex: 9, Voters: bcd}},
		"a change is not applied yet":             {c: api.Group{Voters: []string{"c"}}, proposed: []string{"b", "c"}},
		"no majority runs":                        {c: api.Group{CommitIndex: 9, Voters: abc}},
		"no majority runs after an approved stop": {c: api.Group{CommitIndex: 9, Voters: abc}, approved: true, wantErr: true},
	} {
		statuses := map[string]api.Status{"c": {Groups: []api.Group{test.c}}, "d": {Groups: []api.Group{test.d}}}
		if err := checkProgress(statuses, map[string]voterProposals{"0": {last: test.proposed}}, map[uint64]uint64{0: 9}, test.approved); (err != nil) != test.wantErr {
			t.Errorf("%s: checkProgress() = %v, want error: %t", name, err, test.wantErr)
		}
	}
}
