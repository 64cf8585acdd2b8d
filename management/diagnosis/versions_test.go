package diagnosis

import (
	"fmt"
	"testing"
	"time"

	"warren/management/api"
)

func TestVersionFindings(t *testing.T) {
	for _, c := range []struct {
		levels [2]int
		uptime time.Duration
		want   string
	}{
		{[2]int{20, 20}, 2 * forgottenHoldAfter, ""},
		{[2]int{20, 22}, time.Hour, "notice mixed_versions"},
		{[2]int{22, 22}, time.Hour, "notice feature_level_held"},
		{[2]int{22, 22}, 2 * forgottenHoldAfter, "warning feature_level_held"},
	} {
		s := State{FeatureLevel: 20, LevelHeld: true, Nodes: []api.NodeInfo{{UptimeMs: c.uptime.Milliseconds()}}}
		for _, level := range c.levels {
			s.Members = append(s.Members, api.Member{Alive: true, Level: level})
		}
		got := ""
		for _, f := range s.versionFindings() {
			got += fmt.Sprintf("%s %s", f.Level, f.Kind)
		}
		if got != c.want {
			t.Errorf("levels %v after %v: got %q, want %q", c.levels, c.uptime, got, c.want)
		}
	}
}
