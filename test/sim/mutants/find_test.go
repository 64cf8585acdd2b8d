package main

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	queueops "warren/test/sim/queue/ops"
	"warren/test/sim/schedule"
	"warren/test/sim/search"
)

func TestFaultsHaveSchedules(t *testing.T) {
	faults, _ := filepath.Glob("testdata/*" + faultSuffix)
	schedules, _ := filepath.Glob("testdata/*" + scheduleSuffix)

	for _, path := range schedules {
		if _, err := schedule.Load(path); err != nil {
			t.Errorf("%s: %v", path, err)
		}

		i := slices.Index(faults, strings.TrimSuffix(path, scheduleSuffix)+faultSuffix)
		if i < 0 {
			t.Fatalf("%s belongs to no fault", path)
		}
		faults = slices.Delete(faults, i, i+1)
	}

	if len(faults) > survivorsMax {
		t.Errorf("%v have no schedule; find each with: make mutants FAULTS=NAME SCHEDULES=300", faults)
	}
}

// declaring returns a schedule that declares one queue for each letter.
func declaring(letters string) *schedule.Schedule {
	s := &schedule.Schedule{Clusters: []schedule.Cluster{{Nodes: 1, Groups: 1}}, Clients: []queueops.Client{{}}}
	for _, letter := range letters {
		s.Steps = append(s.Steps, &queueops.Step{Op: queueops.DeclareQueue, Queue: string(letter)})
	}
	return s
}

func lettersOf(s *schedule.Schedule) (letters string) {
	for _, step := range schedule.StepsOf[*queueops.Step](s) {
		letters += step.Queue
	}
	return letters
}

// failingIf returns a checker in which each run takes a second, and each fault takes effect.
func failingIf(fails func(withFault bool, letters string, order uint64) bool) checker {
	return func(fault string, s *schedule.Schedule) outcome {
		o := outcome{tookEffect: fault != "", cpu: time.Second}
		if fails(fault != "", lettersOf(s), s.Order) {
			o.violation = search.Violation{Property: "order"}
		}
		return o
	}
}

func TestReplay(t *testing.T) {
	for _, tt := range []struct {
		name   string
		run    checker
		killed bool
	}{
		{"no failure", failingIf(func(bool, string, uint64) bool { return false }), false},
		{"failure in a later order", failingIf(func(withFault bool, _ string, order uint64) bool { return withFault && order == 7 }), true},
		{"failure without the fault too", failingIf(func(bool, string, uint64) bool { return true }), false},
		{"failure without an effect", func(fault string, _ *schedule.Schedule) outcome {
			return outcome{violation: search.Violation{Property: fault}}
		}, false},
	} {
		if v := tt.run.replay(t.Context(), "fault", *declaring("a")); v.killed != tt.killed {
			t.Errorf("%s: got %v", tt.name, v)
		}
	}
}

func TestFindStoresSmallReliableSchedule(t *testing.T) {
	// The fault needs x, and without y also the right order.
	run := failingIf(func(withFault bool, letters string, order uint64) bool {
		return withFault && strings.Contains(letters, "x") && (strings.Contains(letters, "y") || order%2 == 0)
	})

	for _, tt := range []struct {
		budget time.Duration
		want   string
	}{{0, "axbcdyef"}, {time.Minute, "xy"}} {
		path := filepath.Join(t.TempDir(), "fault.schedule")
		candidates := slices.Values([]*schedule.Schedule{declaring("ab"), declaring("ax"), declaring("axbcdyef")})
		v := finder{run, "fault", tt.budget}.findAndStore(t.Context(), candidates, path)

		stored, err := schedule.Load(path)
		if err != nil {
			t.Fatal(v, err)
		}
		if got := lettersOf(stored); !v.killed || got != tt.want {
			t.Errorf("budget %v: stored %q (%v), want %q", tt.budget, got, v, tt.want)
		}
	}
}

func TestFindStoresNothingThatFailsWithoutTheFault(t *testing.T) {
	run := failingIf(func(bool, string, uint64) bool { return true })
	path := filepath.Join(t.TempDir(), "fault.schedule")

	v := finder{run, "fault", time.Minute}.findAndStore(t.Context(), slices.Values([]*schedule.Schedule{declaring("ab")}), path)
	if _, err := os.Stat(path); v.killed || err == nil {
		t.Errorf("got %v, and the error %v for the file", v, err)
	}
}

func TestCheckSurvivors(t *testing.T) {
	for _, tt := range []struct {
		survivors    int
		named, fails bool
	}{{0, true, false}, {1, true, true}, {1, false, false}, {2, false, true}} {
		if err := checkSurvivors(tt.survivors, tt.named); (err != nil) != tt.fails {
			t.Errorf("%+v: got error %v", tt, err)
		}
	}
}
