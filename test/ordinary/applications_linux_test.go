package ordinary

import (
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"sync"
	"testing"

	"warren/management/diagnosis"
	"warren/test/harness"
	"warren/test/ordinary/app"
)

// protectionFamily counts the times that a node delayed, limited or moved something by itself.
const protectionFamily = "warren_protection_engaged_total"

// doctorsMax limits the concurrent calls of doctor, because a node refuses too many commands at once.
const doctorsMax = 4

// protections lists the series that the family must have.
var protections = []string{
	"memory_alarm", "disk_alarm", "backstop", "socket_receive", "socket_send", "prefetch", "spool",
	"login_line", "login_throttle", "stream_pacing", "unfit", "queue_move", "slow_sender", "replaced", "log_drop",
}

// Every application gets the right result, no protection engages, doctor finds nothing, and readiness and leaders stay.
// Speed is not judged.
func TestApplications(t *testing.T) {
	exe := harness.Binary(t)
	forEachSurrounding(t, func(t *testing.T, n *network, s surrounding, apps []app.Application) {
		// These mostly wait, and so run side by side after the others.
		if s.lag > 0 || s.event == app.Crash {
			t.Parallel()
		}
		// The pace can be checked only on quiet nodes. The comparison runs the other applications here.
		if s.lag > 0 {
			apps, _ = partition(apps, func(a app.Application) bool { return a.Paced })
		}

		d := deployWarren(t, n, s, exe)
		d.beforeStop = d.checkNoProtectionEngaged // a restart resets the counters
		if !s.stopsNodes() {                      // a stopped node is a finding, and so are the replies to its clients
			doctors := make(chan struct{}, doctorsMax)
			d.broker.AfterJobs = func() {
				doctors <- struct{}{}
				defer func() { <-doctors }()
				d.checkNoFindings(t, apps)
			}
		}
		checkNodes := sync.OnceFunc(func() {
			d.checkStability(t)
			for _, node := range d.nodes {
				d.checkNoProtectionEngaged(t, node)
			}
		})

		all := d.run(t, apps, func(apps []app.Application) results {
			if s.lag > 0 {
				return d.runInTurn(t, apps, harness.WaitTimeout)
			}
			all := d.runTogether(t, apps, harness.WaitTimeout)

			// The rest of the alarm needs little CPU time, so the other surroundings run meanwhile. These nodes are not
			// blamed for that load.
			if s.event == app.Alarm {
				checkNodes()
				t.Parallel()
			}
			return all
		})

		for _, a := range apps {
			if problem := all[a.Name].Problem; problem != "" {
				t.Errorf("%s: %s", a.Name, problem)
			}
		}
		checkNodes()
	})
}

func (d *deployment) checkNoProtectionEngaged(t *testing.T, node *harness.Node) {
	_, body, err := node.Site().Get("/metrics")
	must(t, err)
	var family string
	for line := range strings.Lines(string(body)) {
		if !strings.HasPrefix(line, protectionFamily+"{") {
			continue
		}
		family += line
		// After a node has stopped, about 50 clients log in at once. On a slow machine, some must wait for the others.
		if d.broker.Restarts && strings.Contains(line, `"login_line"`) {
			continue
		}
		isNamed := func(name string) bool { return strings.Contains(line, strconv.Quote(name)) }
		if node == d.thirdNode() && slices.ContainsFunc(d.surrounding.expected, isNamed) {
			continue
		}
		if !strings.HasSuffix(line, " 0\n") {
			t.Errorf("a protection engaged on %s: %s", node.Name(), line)
		}
	}
	for _, name := range protections {
		if !strings.Contains(family, fmt.Sprintf("protection=%q", name)) {
			t.Errorf("%s lacks the series %s of %s", node.Name(), name, protectionFamily)
		}
	}
}

// checkNoFindings allows only the findings about deliberate bugs, the surrounding, and the speed of the test's machine.
func (d *deployment) checkNoFindings(t *testing.T, apps []app.Application) {
	out, _ := d.nodes[0].Ctl("doctor", "--formatter", "json") // a warning makes it fail
	var report diagnosis.Report
	err := json.NewDecoder(strings.NewReader(out)).Decode(&report)
	if err != nil || report.Level == "" {
		t.Errorf("doctor printed no report (%v): %s", err, out)
	}
	slowMachine := []diagnosis.Kind{diagnosis.SlowDisk, diagnosis.NodeUnresponsive, diagnosis.Incomplete}
	for _, f := range report.Findings {
		isCausedBy := func(a app.Application) bool {
			return a.Finding == string(f.Kind) && strings.HasPrefix(f.Object, a.QueuePrefix())
		}
		isExpected := slices.ContainsFunc(apps, isCausedBy) || slices.Contains(d.surrounding.expected, string(f.Kind))
		if isExpected || slices.Contains(slowMachine, f.Kind) {
			t.Logf("doctor: %s", f.Text)
		} else {
			t.Errorf("doctor found %s: %s %s", f.Kind, f.Text, f.Advice)
		}
	}
}
