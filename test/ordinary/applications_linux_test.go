package ordinary

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"testing"

	"warren/management/diagnosis"
	"warren/test/harness"
	"warren/test/ordinary/app"
)

// protectionFamily counts the times that a node delayed, limited or moved something by itself.
const protectionFamily = "warren_protection_engaged_total"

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
		d := deployWarren(t, n, s, exe)
		d.beforeStop = d.checkNoProtectionEngaged // a restart resets the counters
		if !s.restarts {                          // a stopped node is a finding, and so are the replies to its clients
			d.broker.AfterJobs = func() { d.checkNoFindings(t, apps) }
		}
		for i, result := range d.runTogether(t, apps, harness.WaitTimeout) {
			if result.Problem != "" {
				t.Errorf("%s: %s", apps[i].Name, result.Problem)
			}
		}
		d.checkStability(t)
		for _, node := range d.nodes {
			d.checkNoProtectionEngaged(t, node)
		}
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

// checkNoFindings allows only the findings about deliberate bugs, and those about the speed of the test's machine.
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
		if slices.ContainsFunc(apps, isCausedBy) || slices.Contains(slowMachine, f.Kind) {
			t.Logf("doctor: %s", f.Text)
		} else {
			t.Errorf("doctor found %s: %s %s", f.Kind, f.Text, f.Advice)
		}
	}
}
