package diagnosis

import (
	"testing"
	"time"

	"warren/management/api"
)

func TestSlowDiskIsReportedOnce(t *testing.T) {
	for _, c := range []struct {
		writeMs int64
		unfit   *api.Unfit
		want    int
	}{{20, nil, 0}, {200, nil, 1}, {200, &api.Unfit{Reason: api.UnfitSlowDisk}, 0}} {
		got := slowDiskFindings(&api.Member{}, &api.NodeInfo{Unfit: c.unfit, Progress: api.Progress{LogWriteMs: c.writeMs}})
		if len(got) != c.want {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

func TestOldMessages(t *testing.T) {
	const hourMs = 3600_000
	for name, c := range map[string]struct {
		queue Queue
		want  Level
	}{
		"steady backlog": {Queue{Consumers: 1, Ready: 5000}, Warning},
		"draining burst": {Queue{Consumers: 1, Ready: 5000, Trend: -1}, Notice},
		"scheduled task": {Queue{Consumers: 1, Unacked: 1}, Notice},
		"long job":       {Queue{Consumers: 1, Unacked: 1, TimeoutMs: 4 * hourMs}, ""},
		"delayed retry":  {Queue{Consumers: 1, Unacked: 1, Unheld: 1}, ""},
		"delay queue":    {Queue{Ready: 1, Delays: true}, ""},
	} {
		c.queue.OldestMs = hourMs
		f, _ := (&State{}).diagnoseQueue(&c.queue)
		if f.Level != c.want {
			t.Errorf("%s: got %+v, want the level %q", name, f, c.want)
		}
	}
}

func TestLevelOfWait(t *testing.T) {
	hours := func(lengths ...time.Duration) (all []Episode) {
		for _, n := range lengths {
			all = append(all, Episode{Level: Warning, Duration: n * time.Hour, IsOver: true})
		}
		return all
	}
	for name, c := range map[string]struct {
		queue    Queue
		episodes []Episode
		waited   time.Duration
		want     Level
	}{
		"a first long job":              {Queue{Ready: 5}, nil, 14 * time.Minute, Notice},
		"a first job that does not end": {Queue{Ready: 5}, nil, 15 * time.Minute, Warning},
		"half of the timeout":           {Queue{TimeoutMs: 3600_000}, nil, 29 * time.Minute, Notice},
		"one long job among short ones": {Queue{Consumers: 1, Ready: 5, Consumed: 100}, nil, 14 * time.Minute, Notice},
		"one earlier outage":            {Queue{}, hours(1), time.Hour, Warning},
		"as in every hour":              {Queue{}, hours(1, 1), time.Hour, Notice},
		"longer than usual":             {Queue{}, hours(1, 9, 1), 2 * time.Hour, Warning},
	} {
		s := State{Queues: []Queue{c.queue}}
		s.Episodes = map[Topic][]Episode{{Kind: StuckConsumers}: c.episodes}
		if got := s.levelOfWait(Name{}, StuckConsumers, c.waited.Milliseconds()); got != c.want {
			t.Errorf("%s: got a %s, want a %s", name, got, c.want)
		}
	}
}
