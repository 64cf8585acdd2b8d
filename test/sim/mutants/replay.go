package main

import (
	"context"
	"fmt"
	"strings"

	"warren/test/sim/schedule"
	"warren/test/sim/search"
)

// replayOrders is the number of orders of goroutines in which a stored schedule may detect its fault. Almost any change
// of the broker changes what each order does, so a fault that needs a race is not lost with one of them.
const replayOrders = 30

// violationBytesShown bounds the text of a violation in a verdict.
const violationBytesShown = 100

// verdict is what the command prints for one fault.
type verdict struct {
	killed bool
	detail string
}

func (v verdict) String() string {
	if v.killed {
		return "killed    " + v.detail
	}
	return "survived  " + v.detail
}

func survived(format string, args ...any) verdict {
	return verdict{detail: fmt.Sprintf(format, args...)}
}

func summarize(v search.Violation) string {
	line, _, _ := strings.Cut(v.Text, "\n")
	return fmt.Sprintf("%s: %.*s", v.Property, violationBytesShown, line)
}

// schedulePath returns the file with the schedule that detects a fault.
func schedulePath(fault string) string { return dataDir + "/" + fault + scheduleSuffix }

// replay runs a schedule with a fault, in one order after another, until it fails. The failure is a kill only if the
// same run passes without the fault.
func (run checker) replay(ctx context.Context, fault string, s schedule.Schedule) verdict {
	effects := 0
	for i := 0; i < replayOrders && ctx.Err() == nil; i++ {
		o := run(fault, &s)
		if o.failed() {
			return run.judgeFailure(&s, o, i+1)
		}

		if o.tookEffect {
			effects++
		}
		s.Order++
	}
	return survived("%d runs, and took effect in %d", replayOrders, effects)
}

func (run checker) judgeFailure(s *schedule.Schedule, o outcome, runs int) verdict {
	if !o.tookEffect || run("", s).failed() {
		return survived("order %d fails without the fault: %s", s.Order, summarize(o.violation))
	}
	return verdict{killed: true, detail: fmt.Sprintf("in run %2d by %s", runs, summarize(o.violation))}
}
