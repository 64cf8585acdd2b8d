package recover

import (
	"strings"
	"testing"

	"warren/node/recovery"
)

func TestPlanMarksOutdatedReplicas(t *testing.T) {
	var out strings.Builder
	err := printPlan(&out, &recovery.Plan{Names: map[string]string{"a": "warren@a"}, Groups: []recovery.Outcome{
		{Alone: "a"}, {Group: 1, Alone: "a", Old: true}, {Group: 2, Old: true}, {Group: 3, Gone: true},
	}})
	if err != nil {
		t.Fatal(err)
	}
	_, table, _ := strings.Cut(out.String(), "POSSIBLE DATA LOSS\n")
	for i, want := range []string{"the replica on warren@a ", "an outdated replica on warren@a ", "an outdated replica ", "no replica "} {
		if line := strings.Split(table, "\n")[i]; !strings.Contains(line, "  "+want) {
			t.Errorf("got %q, want %q", line, want)
		}
	}
}
