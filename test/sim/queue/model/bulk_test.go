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
		b := newHistoryBuilder()
		b.Listings = []history.Listing{{Span: b.nextSpan(), Channel: b.channel, Times: c.times}}
		if c.withFault {
			b.addFault(fault.Kill)
		}
		if got := b.violations(); slices.Contains(got, Progress) != c.wantViolation {
			t.Errorf("case %+v: unexpected violations %v", c, got)
		}
	}
}

func TestImportRoutingDependsOnOutcome(t *testing.T) {
	for outcome, want := range map[history.Outcome][]Property{history.Done: {Conservation}, history.Unknown: nil} {
		b := newHistoryBuilder()
		b.addRequest(ops.Step{Op: ops.Import, Exchange: "x", Count: 2}).Outcome = outcome
		b.publish("").Exchange = "x"
		b.get("x.0", 0, ops.Ack)
		if got := b.violations(); !slices.Equal(got, want) {
			t.Errorf("import outcome %v: violations for a missing copy = %v, want %v", outcome, got, want)
		}
	}
}
