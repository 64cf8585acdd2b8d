package diagnosis

import (
	"testing"

	"warren/management/api"
)

func TestSlowDiskIsReportedOnce(t *testing.T) {
	for _, c := range []struct {
		writeMs int64
		unfit   *api.Unfit
		want    int
	}{{20, nil, 0}, {200, nil, 1}, {200, &api.Unfit{Reason: api.UnfitSlowDisk}, 0}} {
		got := slowDiskFindings(&api.Member{}, &api.NodeInfo{Unfit: c.unfit, Progress: &api.Progress{LogWriteMs: c.writeMs}})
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
		"scheduled task": {Queue{Consumers: 1, Unacked: 1}, Notice},
		"long job":       {Queue{Consumers: 1, Unacked: 1, TimeoutMs: 4 * hourMs}, ""},
		"delayed retry":  {Queue{Consumers: 1, Unacked: 1, Unheld: 1}, ""},
		"delay queue":    {Queue{Ready: 1, Delays: true}, ""},
	} {
		c.queue.OldestMs = hourMs
		f, _ := c.queue.diagnose()
		if f.Level != c.want {
			t.Errorf("%s: got %+v, want the level %q", name, f, c.want)
		}
	}
}
