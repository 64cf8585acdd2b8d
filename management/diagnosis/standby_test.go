package diagnosis

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"warren/management/api"
)

func TestPassiveClusterHasOnlyFindingsAboutItsRole(t *testing.T) {
	for _, tt := range []struct {
		standby api.Standby
		want    string
	}{
		{api.Standby{Role: api.RolePrimary}, "warning messages_lost;warning link_down;"},
		{api.Standby{Role: api.RoleStandby, PointMs: 1, LagSeconds: 5, Problem: "no leader"}, ""},
		{api.Standby{Role: api.RoleStandby, PointMs: 1, LagSeconds: 31}, "warning standby_behind;"},
		{api.Standby{Role: api.RoleStandby}, "warning standby_behind;"},
		{api.Standby{Role: "stopped"}, "warning role_changing;"},
		{api.Standby{Role: api.RoleSuperseded}, "critical superseded;"},
	} {
		s := &State{Standby: &tt.standby, Past: Past{Losses: []Loss{{Reason: "expired", Level: Warning}}}, Links: []api.LinkStatus{{Reason: "not assigned"}}}
		got := ""
		for _, f := range Diagnose(s).Findings {
			got += fmt.Sprintf("%s %s;", f.Level, f.Kind)
		}
		if got != tt.want {
			t.Errorf("%+v: got %q, want %q", tt.standby, got, tt.want)
		}
	}
}

func TestOnlyMonitorsSeeThePrimarysAddress(t *testing.T) {
	st := &api.Standby{Role: api.RoleStandby, Peer: []string{"https://east1"}, Problem: "east1 is down"}
	for _, monitor := range []bool{false, true} {
		b, err := json.Marshal(Diagnose(&State{Standby: st, Monitor: monitor}))
		if err != nil || strings.Contains(string(b), "east1") != monitor {
			t.Errorf("monitor %t: %s, %v", monitor, b, err)
		}
	}
}

func TestFindingsAboutTheOtherCluster(t *testing.T) {
	for _, tt := range []struct {
		standby api.Standby
		want    string
	}{
		{api.Standby{Role: api.RolePrimary, Peer: []string{"https://east1"}, Problem: "the handover was cancelled"}, ""},
		{api.Standby{Role: api.RolePrimary, OtherPrimaries: []api.OtherCluster{{ID: "east1"}}}, "critical two_primaries;"},
		{api.Standby{Role: api.RolePrimary, Standbys: []api.OtherCluster{{LagSeconds: 5}, {ID: "east1", LagSeconds: 31}}}, "warning standby_stalled;"},
		{api.Standby{Role: api.RolePrimary, Standbys: []api.OtherCluster{{LagSeconds: 5, Diverged: true}}}, "warning standby_stalled;"},
		{api.Standby{Role: api.RoleStandby, PointMs: 1, LagSeconds: 5, Diverged: true}, "critical standby_behind;"},
		{api.Standby{Role: api.RolePrimary, Test: true}, "warning test_promotion;"},
		{api.Standby{Role: api.RoleStandby, PointMs: 1, Unpaired: true}, "warning standby_behind;"},
		{api.Standby{Role: api.RoleStandby, PointMs: 1, Unreachable: []string{"east1"}}, "warning primary_addresses;"},
	} {
		got := ""
		for _, f := range (&State{Standby: &tt.standby, Monitor: true}).standbyFindings() {
			got += fmt.Sprintf("%s %s;", f.Level, f.Kind)
		}
		if got != tt.want {
			t.Errorf("%+v: got %q, want %q", tt.standby, got, tt.want)
		}
		if b, err := json.Marshal(Diagnose(&State{Standby: &tt.standby})); err != nil || strings.Contains(string(b), "east1") {
			t.Errorf("a user who is no monitor sees %s, %v", b, err)
		}
	}
}
