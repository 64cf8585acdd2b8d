package balancer

import (
	"os"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/test/harness/nemesis"
)

const (
	waitMax     = 15 * time.Second
	illnessTime = 25 * time.Second
	idleTime    = 130 * time.Second // above the usual timeouts of proxies, and twice the default heartbeat
	listPeriod  = 200 * time.Millisecond
)

func TestMain(m *testing.M) { os.Exit(nemesis.Main(m)) }

func TestClientsAreServedWhileANodeIsIll(t *testing.T) {
	for name, strike := range illnesses {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := startSite(t)
			affected := append(s.clientsOfIllNode(), webClient)
			for _, kind := range []string{"publisher", "worker", "idle"} {
				if !strings.Contains(strings.Join(affected, " "), kind) {
					t.Fatalf("the node has no %s among its clients %v", kind, affected)
				}
			}
			cure := strike(s)
			s.checkService(illnessTime, affected)
			cure()
			s.Cluster.WaitReady()
			s.awaitNewClientOnIllNode()
		})
	}
}

func TestIdleConnectionsStayOpen(t *testing.T) {
	t.Parallel()
	s := startSite(t)
	s.Pause(idleTime)
	s.checkService(time.Second, nil)
}

// checkService requires that no client waits for longer than waitMax, and that only the affected ones get errors.
func (s *site) checkService(period time.Duration, affected []string) {
	var longest time.Duration
	for name, r := range s.clients.measureWaits(s.t, period) {
		longest = max(longest, r.longestWait)
		if r.longestWait > waitMax {
			s.t.Errorf("%s was not served for %.1f s; its errors: %q", name, r.longestWait.Seconds(), r.errors)
		}
		if len(r.errors) > 0 && !slices.Contains(affected, name) {
			s.t.Errorf("%s got errors on a healthy node: %q", name, r.errors)
		}
	}
	s.t.Logf("the longest wait was %.1f s", longest.Seconds())
}

func TestManualShowsTheShippedFile(t *testing.T) {
	page := read(t, "../../../docs/operate/proxies.md")
	if !strings.Contains(page, "```haproxy\n"+read(t, shippedFile)+"```") {
		t.Error("copy deploy/haproxy/haproxy.cfg into docs/operate/proxies.md")
	}
}
