package history

import (
	"context"
	"fmt"
	"slices"
	"testing"

	"warren/broker/route/loss"
	"warren/management/diagnosis"
	"warren/management/timeline"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/format"
)

func TestHarmfulAndNewLossesPrecedeThousandsOfHarmlessOnes(t *testing.T) {
	r := openRecorder(t.TempDir(), 1<<30)
	lose := func(queue string, why mq.Removal) {
		c := format.Encode("", queue, basic.Properties{Present: basic.HasMessageID, MessageID: queue}, nil)
		r.Losses.AddMessage(loss.Subject{VHost: "/", Name: queue, Reason: why.String()}, c)
	}

	for round := range 12 {
		for i := range 3500 {
			lose(fmt.Sprint("cache", (i+round*700)%3500), mq.OverLength)
		}
		switch round {
		case 0:
			lose("pay", mq.Undelivered)
		case 6:
			lose("quotes", mq.OverLength)
		}
		r.flush(context.Background())
	}

	findings := diagnosis.Diagnose(&diagnosis.State{Past: r.Past()}).Findings
	for queue, level := range map[string]diagnosis.Level{"pay": diagnosis.Warning, "quotes": diagnosis.Notice} {
		isFound := slices.ContainsFunc(findings, func(f diagnosis.Finding) bool { return f.Object == queue && f.Level == level })
		if !isFound || !r.hasEvent(queue) || len(r.find(queue).Records) != 1 {
			t.Errorf("%s: finding %v, event %v, records %v", queue, isFound, r.hasEvent(queue), r.find(queue).Records)
		}
	}
}

func TestLevelOfAnOlderVersionIsNoWarningOfDoctor(t *testing.T) {
	for reason, want := range map[string]diagnosis.Level{
		loss.Unroutable:         diagnosis.Notice,
		mq.OverLength.String():  diagnosis.Notice,
		mq.Undelivered.String(): diagnosis.Warning,
	} {
		r := openRecorder(t.TempDir(), 1<<30)
		subject := timeline.Subject{Kind: timeline.Dropped, Reason: reason, VHost: "/", Object: "events"}
		r.events.add(timeline.Event{Facts: timeline.Facts{Subject: subject, Level: diagnosis.Warning, BeginMs: nowMs(), Count: 1}})

		if losses := r.Past().Losses; len(losses) != 1 || losses[0].Level != want {
			t.Errorf("%s: doctor gets %+v, want a %s", reason, losses, want)
		}
	}
}

// A node that has handed a queue over no longer knows what its consumers have acknowledged.
func TestRejectionsAreNotJudgedWithoutTheQueuesCounts(t *testing.T) {
	for isKnown, want := range map[bool]diagnosis.Level{true: diagnosis.Warning, false: diagnosis.Notice} {
		r := openRecorder(t.TempDir(), 1<<30)
		r.cfg.Usage = func(string, string) Usage { return Usage{IsKnown: isKnown} }
		for range failuresMin {
			r.Losses.AddMessage(loss.Subject{VHost: "/", Name: "jobs", Reason: mq.Discarded.String()}, format.Encode("", "jobs", basic.Properties{}, nil))
		}
		r.flush(context.Background())

		if events := r.eventsOf(timeline.Dropped); len(events) != 1 || events[0].Level != want {
			t.Errorf("with known counts %v, the events are %+v", isKnown, events)
		}
	}
}
