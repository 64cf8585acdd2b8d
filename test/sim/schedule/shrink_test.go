package schedule

import (
	"slices"
	"testing"
	"time"

	queueops "warren/test/sim/queue/ops"
	"warren/test/sim/search"
)

func TestShrinkKeepsThePausesThatMatter(t *testing.T) {
	for _, c := range []struct {
		lockstep    bool
		wantPauseMs int
	}{{false, 1100}, {true, 1111}} {
		s := &Schedule{Lockstep: c.lockstep, Clients: []queueops.Client{{VHost: 0}, {VHost: 1}}, Steps: toSteps([]queueops.Step{
			{Client: 0, PauseMs: 1},
			{Client: 1, PauseMs: 10},
			{Client: 0, PauseMs: 100},
			{Client: 1, PauseMs: 1000, Queue: "needed"},
		})}
		original := s.Marshal()

		var smallest []*queueops.Step
		s.Shrink(search.Violation{Text: "vhost1: lost"}, func(steps []Step) bool {
			candidate := StepsOf[*queueops.Step](&Schedule{Steps: steps})
			fails := slices.ContainsFunc(candidate, func(step *queueops.Step) bool { return step.Queue == "needed" })
			if fails {
				smallest = candidate
			}
			return fails
		}, time.Hour)

		if len(smallest) != 1 || smallest[0].PauseMs != c.wantPauseMs {
			t.Errorf("%+v: got %d steps, the first of which is %+v", c, len(smallest), smallest[0])
		}
		if !slices.Equal(s.Marshal(), original) {
			t.Errorf("%+v: the schedule has changed", c)
		}
	}
}
