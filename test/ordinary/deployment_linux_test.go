package ordinary

import (
	"context"
	"net"
	"strconv"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/test/harness"
	"warren/test/harness/load"
	"warren/test/ordinary/app"
	"warren/test/ordinary/score"
)

const (
	nodeCount = 3
	// During a rolling restart, applications start firstRestartDelay before it, and repeat after repeatDelay.
	firstRestartDelay, repeatDelay = 300 * time.Millisecond, 200 * time.Millisecond
)

// deployment is a running broker in its surrounding. It lasts until its test ends.
type deployment struct {
	network    *network
	broker     app.Broker
	backends   []app.Dialer                    // one for each node
	nodes      []*harness.Node                 // none for RabbitMQ
	stability  *stability                      // nil for RabbitMQ
	beforeStop func(*testing.T, *harness.Node) // optional; called in a rolling restart
}

// deployWarren starts a new cluster. Clients connect to its first running node.
func deployWarren(t *testing.T, n *network, s surrounding, exe string) *deployment {
	d := &deployment{network: n, broker: app.Broker{URL: "amqp://guest:guest@localhost/", Restarts: s.restarts}}
	var hosts []harness.Host
	var addresses []string
	for range nodeCount {
		h := n.newHost(t)
		if s.nodePrefix != nil {
			h.Run = append(h.Run, s.nodePrefix(t)...)
		}
		hosts = append(hosts, h)
		addresses = append(addresses, h.AMQP)
		d.backends = append(d.backends, n.dialer(h.AMQP))
	}
	d.connectTo(addresses...)
	c := harness.NewOn(t, hosts, t.TempDir())
	c.ShowLogsOnFailure()
	for i := range nodeCount {
		d.nodes = append(d.nodes, c.Node(i+1))
	}
	if s.beforeStart != nil {
		s.beforeStart(t, d)
	}
	for _, node := range d.nodes {
		node.SetExe(exe)
		node.Env("WARREN_TOTAL_MEMORY=2GiB", "WARREN_LOOPBACK_USERS=none", "WARREN_DISK_FREE_LIMIT=1")
		node.Start()
	}
	c.WaitReady()
	d.awaitHealth(t)
	d.stability = watchStability(t, d.nodes)
	if s.afterStart != nil {
		s.afterStart(t, d)
	}
	return d
}

// attachRabbitMQ uses running nodes. They are outside the private network, so a distant client's TCP connection ends
// at a proxy.
func attachRabbitMQ(t *testing.T, n *network, s surrounding, urls []string) *deployment {
	d := &deployment{network: n}
	for _, url := range urls {
		uri, err := amqp091.ParseURI(url)
		must(t, err)
		d.backends = append(d.backends, new(network).dialer(net.JoinHostPort(uri.Host, strconv.Itoa(uri.Port))))
	}
	d.broker = app.Broker{URL: urls[0], Dial: d.backends[0], DialDistant: n.distantDialer(n.startProxy(t, d.backends[:1]))}
	conn, err := d.broker.Connect(t.Context())
	if err != nil {
		t.Fatalf("log in to the first URL of RABBITMQ: %v", err)
	}
	conn.Close()
	if s.afterStart != nil {
		s.afterStart(t, d)
	}
	return d
}

func (d *deployment) connectTo(addresses ...string) {
	d.broker.Dial = d.network.dialer(addresses...)
	d.broker.DialDistant = d.network.distantDialer(addresses...)
}

// runInTurn runs one application at a time.
func (d *deployment) runInTurn(t *testing.T, apps []app.Application, timeLimit time.Duration) (results []score.Result) {
	for _, a := range apps {
		results = append(results, a.Run(t.Context(), d.broker, timeLimit))
	}
	return results
}

// runTogether runs the light forms of all applications at once. If the surrounding has a rolling restart, they repeat
// until it is over.
func (d *deployment) runTogether(t *testing.T, apps []app.Application, timeLimit time.Duration) []score.Result {
	results := make([]score.Result, len(apps))
	repeating, stopRepeating := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i, a := range apps {
		running.Go(func() {
			for again := true; again; again = repeating.Err() == nil {
				results[i].Add(a.Light().Run(t.Context(), d.broker, timeLimit))
				load.Pause(repeating, repeatDelay)
			}
		})
	}
	if d.broker.Restarts {
		load.Pause(t.Context(), firstRestartDelay)
		d.restartInTurn(t)
	}
	stopRepeating()
	running.Wait()
	return results
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
