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
	"time"

	"golang.org/x/sync/errgroup"

	"warren/node/certificate"
	"warren/test/harness"
	"warren/test/ordinary/app"
)

// surrounding is a set of conditions under which the applications run. Each function is optional.
type surrounding struct {
	name          string
	ownNodes      bool                                       // it cannot be applied to a broker that is already running
	event         app.Event                                  // 0 if there is none
	lag           time.Duration                              // see app.Broker
	distant       bool                                       // it needs a private network
	unfit         bool                                       // the third node gives up its leaderships
	expected      []string                                   // the findings of doctor, and the third node's protections, that it causes
	prepareHost   func(*testing.T)                           // once for all brokers; it may skip the test
	nodePrefix    func(*testing.T) []string                  // returns the command that runs one node
	placeNodes    func(*testing.T, *network, []harness.Host) // changes where and how the nodes run
	beforeStart   func(*testing.T, *deployment)              // configures the nodes
	afterStart    func(*testing.T, *deployment)
	completeEvent func(*testing.T, *deployment) // once only the applications that span the event still run
}

var surroundings = []surrounding{
	// This one is first, so that the others can run during its minute.
	{
		name: "alarm", ownNodes: true, event: app.Alarm, unfit: true, expected: []string{"disk_alarm", "unfit", "node_unfit", "node_not_serving"},
		afterStart: raiseAlarm, completeEvent: awaitEndOfAlarm,
	},
	{name: "plain"},
	{name: "idle-neighbours", afterStart: connectIdleClients},
	{name: "busy-host", prepareHost: occupyCPUs, nodePrefix: withOneProcessor},
	{name: "cpu-quota", ownNodes: true, prepareHost: requireQuotas, nodePrefix: withQuota},
	{name: "tls", ownNodes: true, beforeStart: useTLS},
	{name: "balancer", afterStart: useBalancer},
	{
		name: "slow-disk", ownNodes: true, lag: syncDelay, unfit: true, expected: []string{"unfit", "node_unfit", "replica_lagging"},
		prepareHost: requireTracing, placeNodes: delaySyncs,
	},
	{name: "distant-node", ownNodes: true, distant: true, lag: roundTrip, placeNodes: placeThirdNodeFar, beforeStart: useSecret},
	{name: "rolling-restart", ownNodes: true, event: app.Restart},
	{name: "crash", ownNodes: true, event: app.Crash, completeEvent: crashFirstNode},
}

// stopsNodes reports whether clients lose their connections.
func (s surrounding) stopsNodes() bool { return s.event == app.Restart || s.event == app.Crash }

// fitNodes returns the number of nodes that keep leading groups.
func (s surrounding) fitNodes() int {
	if s.unfit {
		return nodeCount - 1
	}
	return nodeCount
}

// suits reports whether an application's result can be checked in the surrounding.
func (s surrounding) suits(a app.Application) bool {
	switch {
	case a.Spans != 0:
		return a.Spans&s.event != 0
	case s.event == app.Crash:
		return false // it would have ended by then
	default:
		return !a.AtMostOnce || !s.stopsNodes()
	}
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

// crashFirstNode kills the node that has the applications' connections and leads their queues, and starts it again.
func crashFirstNode(t *testing.T, d *deployment) {
	node := d.nodes[0]
	d.stability.stopPolls[node]()
	node.Kill()
	node.Start()
	d.awaitHealth(t)
}

func (d *deployment) awaitHealth(t *testing.T) {
	var sites []harness.Site
	for _, node := range d.nodes {
		sites = append(sites, node.Site())
	}
	problem := func() string { return harness.HealthProblem(sites) }
	harness.Await(t, "a healthy cluster", func() bool { return problem() == "" }, problem)
}
