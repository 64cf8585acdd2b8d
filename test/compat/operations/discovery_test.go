package operations

import (
	"os/exec"
	"strings"
	"testing"

	"warren/test/harness"
)

func TestUnsupportedDiscoveryStartsOnlyANodeWithData(t *testing.T) {
	const etcd = "RABBITMQ_SERVER_START_ARGS=-rabbit cluster_formation [{peer_discovery_backend,rabbit_peer_discovery_etcd}]"
	c := harness.New(t, 1, "--join", "")
	n := c.Node(1)
	for range 2 { // the first attempt must leave nothing that counts as data
		start := exec.CommandContext(t.Context(), n.Exe(), "server", "--data-dir", n.Dir(), "--amqp-listen", n.AMQP(),
			"--cluster-listen", n.Cluster(), "--http-listen", harness.FreeAddress(t), "--metrics-listen", "none")
		start.Env = []string{etcd}
		if out, err := start.CombinedOutput(); err == nil || !strings.Contains(string(out), "set cluster.join") {
			t.Fatalf("want a refusal with advice, got %v\n%s", err, out)
		}
	}
	n.Start()
	c.WaitReady()
	n.Stop()
	n.Env(etcd)
	n.Start()
	c.WaitReady()
	mustCtl(t, n, "stop_app")
	if out, err := n.Ctl("reset"); err == nil || !strings.Contains(out, "was not reset") {
		t.Errorf("want reset to be refused, got %v\n%s", err, out)
	}
}
