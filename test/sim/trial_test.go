package sim

import (
	"slices"
	"time"

	linkrun "warren/test/sim/link/driver"
	linkschedule "warren/test/sim/link/ops"
	schedule "warren/test/sim/queue/ops"
	"warren/test/sim/search"
	streamrun "warren/test/sim/stream/driver"
	streamschedule "warren/test/sim/stream/ops"
)

// trial is a schedule for queues, for streams, or for links between two clusters.
type trial interface {
	Marshal() []byte
	// run is called in a bubble.
	run() search.Result
	steps() int
	// reseed changes the timing of the network and the disks.
	reseed()
	// shrink removes steps for as long as the text of the schedule fails.
	shrink(fails func(text []byte) bool, budget time.Duration)
}

func parseTrial(text []byte) (trial, error) {
	if linkschedule.Recognizes(text) {
		s, err := linkschedule.Parse(text)
		return linkTrial{s}, err
	}
	if streamschedule.Recognizes(text) {
		s, err := streamschedule.Parse(text)
		return streamTrial{s}, err
	}
	s, err := schedule.Parse(text)
	return clusterTrial{s}, err
}

type clusterTrial struct{ *schedule.Schedule }

func (s clusterTrial) steps() int { return len(s.Steps) }

func (s clusterTrial) reseed() { s.Seed++ }

func (s clusterTrial) shrink(fails func([]byte) bool, budget time.Duration) {
	vhost := func(step schedule.Step) (int, bool) { return s.Clients[step.Client].VHost, step.Op != schedule.Inject }
	shrinkSteps(&s.Steps, vhost, func() bool { return fails(s.Marshal()) }, budget)
}

type linkTrial struct{ *linkschedule.Schedule }

func (s linkTrial) run() search.Result { return linkrun.Run(s.Schedule) }

func (s linkTrial) steps() int { return len(s.Steps) }

func (s linkTrial) reseed() { s.Seed++ }

func (s linkTrial) shrink(fails func([]byte) bool, budget time.Duration) {
	program := func(step linkschedule.Step) (int, bool) { return step.Program, !step.IsFault() }
	shrinkSteps(&s.Steps, program, func() bool { return fails(s.Marshal()) }, budget)
}

type streamTrial struct{ *streamschedule.Schedule }

func (s streamTrial) run() search.Result { return streamrun.Run(s.Schedule) }

func (s streamTrial) steps() int { return len(s.Steps) }

func (s streamTrial) reseed() { s.Seed++ }

func (s streamTrial) shrink(fails func([]byte) bool, budget time.Duration) {
	program := func(step streamschedule.Step) (int, bool) { return step.Program, step.Op != streamschedule.Inject }
	shrinkSteps(&s.Steps, program, func() bool { return fails(s.Marshal()) }, budget)
}

// shrinkSteps first tries to remove whole programs. It stores each candidate in steps before it calls fails.
func shrinkSteps[S any](steps *[]S, program func(S) (number int, ok bool), fails func() bool, budget time.Duration) {
	began, all := time.Now(), *steps
	try := func(candidate []S) bool {
		*steps = candidate
		return fails()
	}
	var programs []int
	for _, s := range all {
		if number, ok := program(s); ok && !slices.Contains(programs, number) {
			programs = append(programs, number)
		}
	}
	only := func(kept []int) []S {
		return slices.DeleteFunc(slices.Clone(all), func(s S) bool {
			number, ok := program(s)
			return ok && !slices.Contains(kept, number)
		})
	}
	needed := search.Shrink(programs, func(kept []int) bool { return try(only(kept)) }, budget)
	*steps = search.Shrink(only(needed), try, budget-time.Since(began))
}
