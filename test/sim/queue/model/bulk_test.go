package model

import (
	"slices"
	"testing"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestCheckLists(t *testing.T) {
	for _, c := range []struct {
		times                    int
		withFault, wantViolation bool
	}{{times: 1}, {times: 0, wantViolation: true}, {times: 2, wantViolation: true}, {times: 0, withFault: true}} {
		s := newHistoryBuilder()
		s.Listings = []history.Listing{{Span: s.nextSpan(), Channel: s.channel, Times: c.times}}
		if c.withFault {
			s.addFault(fault.Kill)
		}
		if got := s.violations(); slices.Contains(got, Progress) != c.wantViolation {
			t.Errorf("case %+v: unexpected violations %v", c, got)
		}
	}
}

func TestImportRoutingDependsOnOutcome(t *testing.T) {
	for outcome, want := range map[history.Outcome][]Property{history.Done: {Conservation}, history.Unknown: nil} {
		s := newHistoryBuilder()
		s.addRequest(ops.Step{Op: ops.Import, Exchange: "x", Count: 2}).Outcome = outcome
		s.publish("").Exchange = "x"
		s.get("x.0", 0, ops.Ack)
		if got := s.violations(); !slices.Equal(got, want) {
			t.Errorf("import outcome %v: violations for a missing copy = %v, want %v", outcome, got, want)
		}
	}
}
