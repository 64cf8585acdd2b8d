package groups

import (
	"strings"
	"testing"
	"time"
)

func TestStalledMoveIsReported(t *testing.T) {
	var s stallTracker
	start := time.Now()
	for _, step := range []struct {
		second       int
		voters, want string
	}{
		{0, "a b c", ""},
		{59, "a b c", ""},
		{60, "a b c", "pending for 1m0s: group 2 has the voters a, b, c, but should have a, b, d"},
		{70, "a b c d", ""},  // progress
		{500, "a b c d", ""}, // no move was blocked in between
	} {
		err := s.observe(2, strings.Fields(step.voters), []string{"a", "b", "d"}, start.Add(time.Duration(step.second)*time.Second))
		if (err == nil) != (step.want == "") || err != nil && !strings.Contains(err.Error(), step.want) {
			t.Errorf("second %d: got %v, want %q", step.second, err, step.want)
		}
	}
}
