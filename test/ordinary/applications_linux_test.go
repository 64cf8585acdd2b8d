package ordinary

import (
	"fmt"
	"strings"
	"testing"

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

// Every application gets the right result, no protection engages, and readiness and leaders stay. Speed is not judged.
func TestApplications(t *testing.T) {
	exe := harness.Binary(t)
	forEachSurrounding(t, func(t *testing.T, n *network, s surrounding, apps []app.Application) {
		d := deployWarren(t, n, s, exe)
		d.beforeStop = d.checkNoProtectionEngaged // a restart resets the counters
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
