package main

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
)

type verdict string

const (
	killed    verdict = "killed"    // a schedule in which the fault took effect violated a property
	survived  verdict = "survived"  // all schedules passed
	unrelated verdict = "unrelated" // any other failure
)

// violationLine matches the checker's report of a failed schedule: the seed, and the start of the violation.
var violationLine = regexp.MustCompile(`(?m)^--- seed-(?:[a-z][a-z0-9]*-)?(\d+) violates (.{1,100})`)

// result is the outcome of the checker's run with one fault.
type result struct {
	verdict   verdict
	schedules int
	effects   int    // schedules in which the fault took effect
	detail    string // the violation or the error
}

func (r result) String() string {
	return strings.TrimSpace(fmt.Sprintf("%-9s after %3d schedules, took effect in %3d  %s", r.verdict, r.schedules, r.effects, r.detail))
}

// classify derives the result of a run from its seeds, its exit status, its output and the markers of the
// switch package.
func classify(seeds []int, exitErr error, output, markers string) result {
	r := result{verdict: survived, schedules: strings.Count(markers, "schedule\n"), effects: strings.Count(markers, "effect\n")}
	if exitErr == nil {
		return r
	}
	r.verdict, r.detail = unrelated, exitErr.Error()
	if m := violationLine.FindStringSubmatch(output); m != nil {
		r.detail = "seed " + m[1] + ": " + m[2]
		// If the failed schedule did not start, the last markers belong to an earlier one.
		started := r.schedules > 0 && m[1] == strconv.Itoa(seeds[r.schedules-1])
		if started && strings.HasSuffix(markers, "effect\n") {
			r.verdict = killed
		}
	}
	return r
}
