package groups

import (
	"log/slog"
	"strings"
	"testing"
)

func TestLeadershipChangesLoggedOnOneLine(t *testing.T) {
	type termsByGroup = map[uint64]uint64
	for name, c := range map[string]struct {
		previous, current termsByGroup
		want              string
	}{
		"no change":     {termsByGroup{1: 2}, termsByGroup{1: 2}, ""},
		"a start":       {nil, termsByGroup{2: 2, 0: 2, 1: 2}, `acquired_groups="[0 1 2]" released_groups=[] groups_led=3`},
		"a failover":    {termsByGroup{1: 2}, termsByGroup{1: 2, 2: 3}, `acquired_groups=[2] released_groups=[] groups_led=2`},
		"a transfer":    {termsByGroup{1: 2}, termsByGroup{}, `acquired_groups=[] released_groups=[1] groups_led=0`},
		"a re-election": {termsByGroup{1: 2}, termsByGroup{1: 4}, `acquired_groups=[1] released_groups=[1] groups_led=1`},
	} {
		var out strings.Builder
		logLeadership(slog.New(slog.NewTextHandler(&out, nil)), c.previous, c.current)
		if _, got, _ := strings.Cut(strings.TrimSpace(out.String()), `level=INFO msg="Raft leadership changed" `); got != c.want {
			t.Errorf("%s: logged %q, want %q", name, out.String(), c.want)
		}
	}
}
