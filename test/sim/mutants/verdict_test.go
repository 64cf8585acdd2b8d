package main

import (
	"errors"
	"testing"
)

func TestClassify(t *testing.T) {
	failed := errors.New("exit status 1")
	const violation = "--- seed-9 violates order: 2 before 1\n    replay: make simulate SEED=9 SCHEDULES=1\n"
	for _, tt := range []struct {
		name            string
		exitErr         error
		output, markers string
		want            result
	}{
		{"no failure", nil, "PASS\n", "schedule\nschedule\neffect\n", result{survived, 2, 1, ""}},
		{"effect in the failed schedule", failed, violation, "schedule\neffect\nschedule\neffect\n", result{killed, 2, 2, "seed 9: order: 2 before 1"}},
		{"link schedule", failed, "--- seed-links-4 violates loss: 7\n", "schedule\neffect\n", result{killed, 1, 1, "seed 4: loss: 7"}},
		{"effect in an earlier schedule", failed, violation, "schedule\neffect\nschedule\n", result{unrelated, 2, 1, "seed 9: order: 2 before 1"}},
		{"failed schedule did not start", failed, violation, "schedule\neffect\n", result{unrelated, 1, 1, "seed 9: order: 2 before 1"}},
		{"failure without a violation", failed, "FAIL\n", "schedule\neffect\n", result{unrelated, 1, 1, "exit status 1"}},
	} {
		if got := classify([]int{4, 9}, tt.exitErr, tt.output, tt.markers); got != tt.want {
			t.Errorf("%s: got %q, want %q", tt.name, got, tt.want)
		}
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
