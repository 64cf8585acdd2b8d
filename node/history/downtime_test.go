package history

import (
	"context"
	"fmt"
	"os"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/management/diagnosis"
	"warren/management/timeline"
)

func TestCrashOfIdleNodeHasItsTime(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := openRecorder(dir, 1<<30)
		r.noteStart()
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Minute+time.Second)
		defer cancel()
		r.keepAlive(ctx)
		crashedMs := nowMs()

		time.Sleep(time.Hour)
		r = openRecorder(dir, 1<<30)
		r.noteStart()
		r.watchForOutage(t.Context())

		e := r.events.latest(timeline.Subject{Kind: timeline.Outage, Reason: timeline.AllDown, ObjectType: "cluster"})
		if e == nil || e.Level != diagnosis.Critical || crashedMs-e.BeginMs > aliveInterval.Milliseconds() || e.EndMs != nowMs() {
			t.Errorf("the outage is %+v, want one from %d to %d", e, crashedMs, nowMs())
		}
	})
}

func TestCrashOfOlderVersionIsDatedByItsLastEvent(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		dir := t.TempDir()
		r := openRecorder(dir, 1<<30)
		r.expire("q", "id", 1)
		lastMs := nowMs()
		if err := os.WriteFile(r.runningPath(), nil, 0o600); err != nil {
			t.Fatal(err)
		}

		time.Sleep(time.Hour)
		if r = openRecorder(dir, 1<<30); !r.crashed || r.downtime.SinceMs != lastMs {
			t.Errorf("crashed: %v, downtime %+v, want it to begin at %d", r.crashed, r.downtime, lastMs)
		}
	})
}

func TestOutageIsWhatDowntimesHaveInCommon(t *testing.T) {
	for _, c := range []struct {
		name      string
		downtimes [][2]int64
		want      string
	}{
		{"together", [][2]int64{{10, 50}, {12, 40}, {11, 60}}, "12-40"},
		{"one was down before", [][2]int64{{1, 50}, {30, 50}, {30, 50}}, "30-50"},
		{"in turn", [][2]int64{{10, 20}, {20, 30}, {30, 40}}, ""},
		{"one kept running", [][2]int64{{1, 2}, {10, 50}, {10, 50}}, ""},
		{"one is new or older", [][2]int64{{0, 50}, {10, 50}, {10, 50}}, ""},
	} {
		var starts []*timeline.Event
		for _, d := range c.downtimes {
			starts = append(starts, &timeline.Event{Facts: timeline.Facts{BeginMs: d[1]}, Downtime: timeline.Downtime{SinceMs: d[0], UntilMs: d[1]}})
		}

		got := ""
		if e, isKnown := outageOf(starts); isKnown {
			got = fmt.Sprintf("%d-%d", e.BeginMs, e.EndMs)
		}
		if got != c.want {
			t.Errorf("%s: got %q, want %q", c.name, got, c.want)
		}
	}
}
