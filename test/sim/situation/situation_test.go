package situation

import (
	"slices"
	"strings"
	"testing"
	"time"

	"warren/test/sim/queue/ops"
	"warren/test/sim/schedule"
	"warren/test/sim/timeline"
)

func TestReachedNeedsTheSameTimeAndPlace(t *testing.T) {
	var epoch time.Time
	during := timeline.Span{From: time.Second, To: 3 * time.Second}
	uses := []Use{
		{during, Place{"v", "q"}, []string{"queue"}},
		{during, Place{"v", ""}, []string{"vhost"}},
		{during, Place{"v", "other"}, []string{"other queue"}},
		{during, Place{"other", "q"}, []string{"other vhost"}},
		{timeline.Span{To: time.Second}, Place{"v", "q"}, []string{"earlier"}},
	}
	at := epoch.Add(2 * time.Second)
	got := Reached(epoch, uses, []Event{{Move, at, []Place{{"v", "q"}}}, {Failover, at, nil}})
	if want := []string{"queue during a move", "vhost during a move"}; !slices.Equal(got, want) {
		t.Errorf("reached %q, want %q", got, want)
	}
}

func TestFeaturesComeFromTheFields(t *testing.T) {
	got := Features(&ops.Step{Op: ops.Consume, Queue: "q", Args: ops.Table{"x-priority": 1}, Exclusive: true, Settlements: []ops.Settlement{ops.Ack}})
	if want := []string{"basic.consume", "x-priority", "Exclusive", "Settlements=ack"}; !slices.Equal(got, want) {
		t.Errorf("features = %q, want %q", got, want)
	}
}

// coverageOf returns a long search in which the first seeds have reached basic.get during the given events.
func coverageOf(reached ...[]Kind) *Coverage {
	c := NewCoverage()
	for seed, events := range append(reached, make([][]Kind, detailedFrom)...) {
		var situations []string
		for _, k := range events {
			situations = append(situations, name("basic.get", k))
		}
		c.Add(&schedule.Schedule{Seed: uint64(seed), Clients: []ops.Client{{}}, Steps: []schedule.Step{&ops.Step{Op: ops.Get}}}, situations)
	}
	return c
}

func TestReportNamesWhatWasMissed(t *testing.T) {
	got := strings.TrimSpace(coverageOf([]Kind{Failover, MetadataFailover, Snapshot}, []Kind{Restart, FullDisk}).Report())
	if want := "reached 5 of 6 situations\n    never during a freeze: basic.get"; got != want {
		t.Errorf("report = %q, want %q", got, want)
	}
}
