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
		{api.Standby{Role: api.RolePrimary}, "warning unroutable;warning link_down;"},
		{api.Standby{Role: api.RoleStandby, PointMs: 1, LagSeconds: 5, Problem: "no leader"}, ""},
		{api.Standby{Role: api.RoleStandby, PointMs: 1, LagSeconds: 31}, "warning standby_behind;"},
		{api.Standby{Role: api.RoleStandby}, "warning standby_behind;"},
		{api.Standby{Role: "stopped"}, "warning role_changing;"},
		{api.Standby{Role: api.RoleSuperseded}, "critical superseded;"},
	} {
		s := &State{Standby: &tt.standby, Unrouted: []Unrouted{{Count: 1}}, Links: []api.LinkStatus{{Reason: "not assigned"}}}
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

func TestRefusedReportOfAPromotionIsCritical(t *testing.T) {
	st := &api.Standby{Role: api.RolePrimary, Peer: []string{"https://east1"}, Problem: "status 401"}
	findings := (&State{Standby: st, Monitor: true}).standbyFindings()
	if len(findings) != 1 || findings[0].Kind != TwoPrimaries || findings[0].Level != Critical {
		t.Errorf("got %+v", findings)
	}
}
