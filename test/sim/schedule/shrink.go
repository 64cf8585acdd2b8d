package schedule

import (
	"reflect"
	"regexp"
	"slices"
	"strconv"
	"time"

	"warren/test/sim/search"
)

// programInText matches the vhost with which the text of a violation begins, and captures the index of its program.
var programInText = regexp.MustCompile(`^[a-z-]+(\d+)`)

// Shrink offers ever fewer of the schedule's steps to fails, which reports whether they still cause the violation. It removes
// whole programs first, and then single steps. The budget is wall-clock time. fails must not change the schedule.
func (s *Schedule) Shrink(v search.Violation, fails func([]Step) bool, budget time.Duration) {
	start, steps, programs := time.Now(), s.Steps, s.programsWithSteps()
	failsWith := func(kept []Program) bool {
		candidate := keepTiming(s.Steps, s.stepsOfPrograms(kept))
		if !fails(candidate) {
			return false
		}
		steps = candidate
		return true
	}

	// Most violations need only the program that they name.
	if named := programsNamedIn(v.Text, programs); len(named) > 0 && len(named) < len(programs) && failsWith(named) {
		programs = named
	}
	if len(programs) > 1 {
		search.Shrink(programs, failsWith, budget)
	}

	search.Shrink(steps, func(kept []Step) bool {
		if s.Lockstep { // its reference broker is wrong about steps that follow each other closely
			kept = keepTiming(steps, kept)
		}
		return fails(kept)
	}, budget-time.Since(start))
}

// keepTiming returns copies of a subsequence of steps. Each has the pauses of the removed steps before it too.
func keepTiming(all, kept []Step) (copies []Step) {
	removedMs := 0
	for _, step := range all {
		if len(copies) == len(kept) || step != kept[len(copies)] {
			pauseMs, _ := step.Timing()
			removedMs += *pauseMs
			continue
		}

		step = cloneStep(step)
		pauseMs, _ := step.Timing()
		*pauseMs += removedMs
		copies, removedMs = append(copies, step), 0
	}
	return copies
}

func cloneStep(step Step) Step {
	original := reflect.ValueOf(step).Elem()
	clone := reflect.New(original.Type())
	clone.Elem().Set(original)
	return clone.Interface().(Step)
}

func programsNamedIn(text string, programs []Program) []Program {
	match := programInText.FindStringSubmatch(text)
	return slices.DeleteFunc(slices.Clone(programs), func(p Program) bool { return match == nil || strconv.Itoa(p.Index) != match[1] })
}

func (s *Schedule) programsWithSteps() (programs []Program) {
	for _, step := range s.Steps {
		if p := s.ProgramOf(step); p.Workload != "" && !slices.Contains(programs, p) {
			programs = append(programs, p)
		}
	}
	return programs
}

// stepsOfPrograms returns the steps of the programs, and all faults.
func (s *Schedule) stepsOfPrograms(programs []Program) []Step {
	return slices.DeleteFunc(slices.Clone(s.Steps), func(step Step) bool {
		p := s.ProgramOf(step)
		return p.Workload != "" && !slices.Contains(programs, p)
	})
}
