package ordinary

import (
	"crypto/tls"
	"crypto/x509"
	"os"
	"os/exec"
	"path/filepath"
	"runtime"
	"syscall"
	"testing"

	"golang.org/x/sync/errgroup"

	"warren/node/certificate"
	"warren/test/harness"
)

// surrounding is a set of conditions under which the applications run. Each function is optional.
type surrounding struct {
	name        string
	ownNodes    bool                          // it cannot be applied to a broker that is already running
	restarts    bool                          // the nodes restart in turn while the applications run
	prepareHost func(*testing.T)              // once for all brokers; it may skip the test
	nodePrefix  func(*testing.T) []string     // returns the command that runs one node
	beforeStart func(*testing.T, *deployment) // configures the nodes
	afterStart  func(*testing.T, *deployment)
}

var surroundings = []surrounding{
	{name: "plain"},
	{name: "idle-neighbours", afterStart: connectIdleClients},
	{name: "busy-host", prepareHost: occupyCPUs, nodePrefix: withOneProcessor},
	{name: "cpu-quota", ownNodes: true, prepareHost: requireQuotas, nodePrefix: withQuota},
	{name: "tls", ownNodes: true, beforeStart: useTLS},
	{name: "balancer", afterStart: useBalancer},
	{name: "rolling-restart", ownNodes: true, restarts: true},
}

// connectIdleClients opens 500 connections to the applications' node.
func connectIdleClients(t *testing.T, d *deployment) {
	var logins errgroup.Group
	logins.SetLimit(4)
	for range 500 {
		logins.Go(func() error {
			_, err := d.broker.Connect(t.Context())
			return err
		})
	}
	must(t, logins.Wait())
}

// occupyCPUs starts programs that use all idle CPU time. They have the lowest priority, so nodes get what they need.
func occupyCPUs(t *testing.T) {
	runtime.LockOSThread() // the programs end with this thread at the latest
	for range runtime.NumCPU() {
		loop := exec.CommandContext(t.Context(), "nice", "-n", "19", "sh", "-c", "while :; do :; done")
		loop.SysProcAttr = &syscall.SysProcAttr{Pdeathsig: syscall.SIGKILL}
		must(t, loop.Start())
		t.Cleanup(func() { _ = loop.Wait() }) // it was killed
	}
}

func withOneProcessor(*testing.T) []string { return []string{"env", "GOMAXPROCS=1"} }

func useTLS(t *testing.T, d *deployment) {
	const serverName = "broker.test"
	dir := t.TempDir()
	authorityFile := filepath.Join(dir, "authority.pem")
	pair := certificate.Pair{CertFile: filepath.Join(dir, "node.pem"), KeyFile: filepath.Join(dir, "node.key")}
	authority, err := certificate.NewAuthority("test")
	must(t, err)
	must(t, authority.Write(authorityFile))
	must(t, authority.Issue(serverName, []string{serverName}, pair))
	trusted, err := os.ReadFile(authorityFile)
	must(t, err)
	d.broker.TLS = &tls.Config{ServerName: serverName, RootCAs: x509.NewCertPool()}
	d.broker.TLS.RootCAs.AppendCertsFromPEM(trusted)

	var addresses []string
	for _, node := range d.nodes {
		address := d.network.freeAddress(t)
		node.Flags("--amqps-listen", address, "--tls-cert", pair.CertFile, "--tls-key", pair.KeyFile)
		addresses = append(addresses, address)
	}
	d.connectTo(addresses...)
}

func useBalancer(t *testing.T, d *deployment) { d.connectTo(d.network.startProxy(t, d.backends)) }

// restartInTurn restarts each node, and waits for a healthy cluster in between.
func (d *deployment) restartInTurn(t *testing.T) {
	for _, node := range d.nodes {
		if d.beforeStop != nil {
			d.beforeStop(t, node)
		}
		d.stability.stopPolls[node]()
		node.Stop()
		node.Start()
		d.awaitHealth(t)
		d.stability.pollReadiness(t, node)
	}
}

func (d *deployment) awaitHealth(t *testing.T) {
	var sites []harness.Site
	for _, node := range d.nodes {
		sites = append(sites, node.Site())
	}
	problem := func() string { return harness.HealthProblem(sites) }
	harness.Await(t, "a healthy cluster", func() bool { return problem() == "" }, problem)
}
