package model

import (
	"slices"
	"testing"
	"time"

	"warren/test/harness/fault"
	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

func TestRedeclaredTransientQueueMustSurvive(t *testing.T) {
	for name, c := range map[string]struct {
		faults        []fault.Kind
		node          int // of the redeclaration; the faults are at node 0
		wantViolation bool
	}{
		"restart":            {[]fault.Kind{fault.Restart}, 1, true},
		"drain":              {[]fault.Kind{fault.Drain}, 0, true},
		"drain and restart":  {[]fault.Kind{fault.Drain, fault.Restart}, 1, true},
		"same node":          {[]fault.Kind{fault.Restart}, 0, false},
		"crash":              {[]fault.Kind{fault.Kill}, 1, false},
		"drain and crash":    {[]fault.Kind{fault.Drain, fault.Kill}, 1, false},
		"isolated, restarts": {[]fault.Kind{fault.Isolate, fault.Restart}, 1, false},
	} {
		b := newHistoryBuilder()
		declare := ops.Step{Op: ops.DeclareQueue, Queue: "q", Transient: true}
		b.addRequest(declare)
		b.addRequest(declare).Channel = &history.Channel{Connection: &history.Connection{Node: c.node}}
		for i, kind := range c.faults {
			b.addFault(kind)
			b.Faults[i].From += time.Duration(i) * time.Millisecond / 2
		}
		get := b.addRequest(ops.Step{Op: ops.Get, Queue: "q"})
		get.Outcome, get.Code = history.Refused, notFound
		if got := slices.Contains(b.violations(), Progress); got != c.wantViolation {
			t.Errorf("%s: violation = %v, want %v", name, got, c.wantViolation)
		}
	}
}

func TestSlowStopMayOnlyPurgeTransientQueue(t *testing.T) {
	for name, c := range map[string]struct {
		exclusive, notFound bool
		want                []Property
	}{
		"purged":           {},
		"exclusive purged": {exclusive: true, want: []Property{Conservation}},
		"not found":        {notFound: true, want: []Property{Progress}},
	} {
		b := newHistoryBuilder()
		b.addRequest(ops.Step{Op: ops.DeclareQueue, Queue: "q", Transient: !c.exclusive, Exclusive: c.exclusive})
		b.publish("q")
		b.nextSpan()
		b.addFault(fault.Isolate)
		b.addFault(fault.Restart)
		b.Faults[1].To += evacuationCopyTime
		if c.notFound {
			get := b.addRequest(ops.Step{Op: ops.Get, Queue: "q"})
			get.Outcome, get.Code = history.Refused, notFound
		}
		b.getEmpty("q")
		if got := b.violations(); !slices.Equal(got, c.want) {
			t.Errorf("%s: violations = %v, want %v", name, got, c.want)
		}
	}
}

func TestEvacuationNeedsEarlierTransientQueue(t *testing.T) {
	for name, c := range map[string]struct{ exclusive, late, want bool }{
		"transient": {want: true}, "exclusive": {exclusive: true}, "declared later": {late: true},
	} {
		b := newHistoryBuilder()
		declare := b.addRequest(ops.Step{Op: ops.DeclareQueue, Queue: "q", Transient: true, Exclusive: c.exclusive})
		b.addFault(fault.Drain)
		if c.late {
			declare.Span = b.nextSpan()
		}
		if got := mayEvacuate(&b.History, b.Faults[0].Span); got != c.want {
			t.Errorf("%s: mayEvacuate = %v, want %v", name, got, c.want)
		}
	}
}

func TestLongDelayMustNotEndEarly(t *testing.T) {
	b := newHistoryBuilder()
	message := b.publishDelayed("q", 1<<32+50)
	if got := b.violations(); len(got) > 0 {
		t.Errorf("violations without a delivery = %v, want none", got)
	}
	b.get("q", message, ops.Ack)
	if len(b.violations()) == 0 {
		t.Error("the delivery is not a violation")
	}
}
