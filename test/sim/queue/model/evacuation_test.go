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
