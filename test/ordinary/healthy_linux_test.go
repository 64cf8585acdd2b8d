package ordinary

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/management/diagnosis"
	"warren/test/harness"
	"warren/test/harness/load"
	"warren/test/ordinary/app"
)

const (
	doctorPeriod = 3 * time.Second
	// downTime is how long each node stays stopped. It exceeds the time after which the others count it as down.
	downTime = 15 * time.Second
)

// Twenty healthy applications and a rolling restart cause no warning of doctor on any node, and no incident.
func TestHealthyServices(t *testing.T) {
	duration, err := time.ParseDuration(cmp.Or(os.Getenv("TIME"), "10m"))
	must(t, err)
	d := deployWarren(t, &network{}, surrounding{event: app.Restart, afterStart: useBalancer}, harness.Binary(t))
	w := &healthWatch{t: t, seen: map[string]bool{}}

	ctx, stop := context.WithCancel(t.Context())
	var running sync.WaitGroup
	defer running.Wait()
	defer stop()
	for _, s := range app.Services {
		running.Go(func() {
			if s.Run(ctx, d.broker) == 0 {
				t.Errorf("%s has received no message", s.Name)
			}
		})
	}

	end := time.Now().Add(duration)
	w.watch(d.nodes, duration*2/5)
	for i, node := range d.nodes {
		d.restartWhileWatching(t, w, node, slices.Delete(slices.Clone(d.nodes), i, i+1))
	}
	w.watch(d.nodes, time.Until(end))

	for _, node := range d.nodes {
		w.checkTimeline(node)
	}
	for _, stopPolling := range d.stability.stopPolls {
		stopPolling()
	}
}

func (d *deployment) restartWhileWatching(t *testing.T, w *healthWatch, node *harness.Node, others []*harness.Node) {
	ctx, stop := context.WithCancel(t.Context())
	var watching sync.WaitGroup
	defer watching.Wait()
	defer stop()
	watching.Go(func() {
		for ctx.Err() == nil {
			w.watch(others, doctorPeriod)
		}
	})

	node.Stop()
	load.Pause(ctx, downTime)
	node.Start()
	d.awaitHealth(t)
}

// healthWatch reports each distinct finding and incident once. One goroutine at a time may use it.
type healthWatch struct {
	t      *testing.T
	checks int
	seen   map[string]bool
}

// watch runs doctor on the nodes in turn, at least once.
func (w *healthWatch) watch(nodes []*harness.Node, d time.Duration) {
	for end, again := time.Now().Add(d), true; again; again = time.Now().Before(end) {
		w.checks++
		var report diagnosis.Report
		w.ask(nodes[w.checks%len(nodes)], &report, "doctor")
		for _, f := range report.Findings {
			w.note("doctor", f.Level, string(f.Kind), f.Object, f.Text)
		}
		load.Pause(w.t.Context(), doctorPeriod)
	}
}

func (w *healthWatch) checkTimeline(node *harness.Node) {
	var incidents []struct {
		Level                diagnosis.Level
		Reason, Object, Text string
	}
	w.ask(node, &incidents, "timeline", "--incidents")
	for _, x := range incidents {
		w.note("timeline", x.Level, x.Reason, x.Object, x.Text)
	}
}

func (w *healthWatch) ask(node *harness.Node, result any, command ...string) {
	out, _ := node.Ctl(append(command, "--formatter", "json")...) // a warning makes doctor fail
	err := json.NewDecoder(strings.NewReader(out[max(0, strings.IndexAny(out, "[{")):])).Decode(result)
	if err != nil {
		w.t.Errorf("%s on %s printed no result (%v): %s", command[0], node.Name(), err, out)
	}
}

// note fails the test for a warning, unless it is about the speed of the test's machine.
func (w *healthWatch) note(source string, level diagnosis.Level, kind, object, text string) {
	key := fmt.Sprint(source, ": ", level, " ", kind, " ", object)
	if w.seen[key] {
		return
	}
	w.seen[key] = true

	slowMachine := []diagnosis.Kind{diagnosis.SlowDisk, diagnosis.NodeUnresponsive, diagnosis.NodeUnfit, diagnosis.Incomplete}
	switch {
	case level == diagnosis.Notice:
		w.t.Logf("%s: %s", key, text)
	case slices.Contains(slowMachine, diagnosis.Kind(kind)):
		w.t.Logf("SLOW MACHINE: %s: %s", key, text)
	default:
		w.t.Errorf("%s: %s", key, text)
	}
}
