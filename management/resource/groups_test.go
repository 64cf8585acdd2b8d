package resource

import (
	"encoding/json"
	"net/http/httptest"
	"testing"

	"warren/management/api"
	"warren/management/managementtest"
)

func TestListGroups(t *testing.T) {
	n := &managementtest.Node{Cluster: api.Status{
		Members: []api.Member{{ID: "a", Name: "node1"}, {ID: "b", Name: "node2"}, {ID: "c", Name: "node3"}},
		Groups:  []api.Group{{ID: 4, Leader: "a", Term: 7, CommitIndex: 90, Replicas: []string{"a", "b", "c"}, Voters: []string{"a", "b"}}},
	}}
	n.OtherNodes = []api.NodeInfo{
		{Stats: api.Stats{NodeID: "a", Groups: []api.GroupStats{{Group: 4, CommitIndex: 100, AppliedIndex: 100, Leader: true}}}},
		{Stats: api.Stats{NodeID: "b", Groups: []api.GroupStats{{Group: 4, CommitIndex: 95, AppliedIndex: 40, Rebuilding: true}}}},
	}
	n.Bootstrap()
	got, err := listGroups(&request{Request: httptest.NewRequest("GET", "/", nil), ctx: t.Context(), node: servicesOf(n)})
	if err != nil {
		t.Fatal(err)
	}
	b, _ := json.Marshal(got)
	want := `[{"commit_index":100,"id":4,"leader":"node1","replicas":[` +
		`{"answers":true,"applied_index":100,"behind":0,"damaged":false,"node":"node1","rebuilding":false,"votes":true},` +
		`{"answers":true,"applied_index":40,"behind":60,"damaged":false,"node":"node2","rebuilding":true,"votes":true},` +
		`{"answers":false,"node":"node3","votes":false}],"term":7}]`
	if string(b) != want {
		t.Errorf("got  %s\nwant %s", b, want)
	}
}
