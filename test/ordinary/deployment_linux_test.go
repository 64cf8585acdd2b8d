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
	network     *network
	surrounding surrounding
	broker      app.Broker
	backends    []app.Dialer                    // one for each node
	nodes       []*harness.Node                 // none for RabbitMQ
	stability   *stability                      // nil for RabbitMQ
	beforeStop  func(*testing.T, *harness.Node) // optional; called in a rolling restart

	event    context.Context // lasts until the surrounding's event is over
	endEvent context.CancelFunc
}

func newDeployment(t *testing.T, n *network, s surrounding) *deployment {
	d := &deployment{network: n, surrounding: s}
	d.event, d.endEvent = context.WithCancel(t.Context())
	return d
}

// deployWarren starts a new cluster. Clients connect to its first running node.
func deployWarren(t *testing.T, n *network, s surrounding, exe string) *deployment {
	d := newDeployment(t, n, s)
	d.broker = app.Broker{URL: "amqp://guest:guest@localhost/", Restarts: s.stopsNodes(), Lag: s.lag}

	var hosts []harness.Host
	for range nodeCount {
		h := n.newHost(t)
		if s.nodePrefix != nil {
			h.Run = append(h.Run, s.nodePrefix(t)...)
		}
		hosts = append(hosts, h)
	}
	if s.placeNodes != nil {
		s.placeNodes(t, n, hosts)
	}

	var addresses []string
	for _, h := range hosts {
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
		node.Env("WARREN_TOTAL_MEMORY=2GiB", "WARREN_LOOPBACK_USERS=none", "WARREN_DISK_FREE_LIMIT="+lowDiskLimit)
		node.Start()
	}
	c.WaitReady()
	d.awaitHealth(t)
	d.stability = watchStability(t, d.nodes, s.fitNodes())
	if s.afterStart != nil {
		s.afterStart(t, d)
	}
	return d
}

// attachRabbitMQ uses running nodes. They are outside the private network, so a distant client's TCP connection ends
// at a proxy.
func attachRabbitMQ(t *testing.T, n *network, s surrounding, urls []string) *deployment {
	d := newDeployment(t, n, s)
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

// results holds the result of each application, by its name.
type results map[string]score.Result

// run runs the applications that span the surrounding's event, and gives the others to runOthers meanwhile.
func (d *deployment) run(t *testing.T, apps []app.Application, runOthers func([]app.Application) results) results {
	spanning, others := partition(apps, func(a app.Application) bool { return a.Spans != 0 })

	spanned := make([]score.Result, len(spanning))
	var running sync.WaitGroup
	for i, a := range spanning {
		// Each gets ready before the next one starts.
		preparing, markReady := context.WithCancel(t.Context())
		b := d.broker
		b.AfterJobs = nil
		b.AwaitEvent = func() {
			markReady()
			<-d.event.Done()
		}
		running.Go(func() {
			defer markReady()
			spanned[i] = a.Run(t.Context(), b, harness.WaitTimeout)
		})
		<-preparing.Done()
	}

	all := runOthers(others)
	if len(spanning) > 0 && d.surrounding.completeEvent != nil {
		d.surrounding.completeEvent(t, d)
	}
	d.endEvent()

	running.Wait()
	for i, a := range spanning {
		all[a.Name] = spanned[i]
	}
	return all
}

func partition(apps []app.Application, matches func(app.Application) bool) (matching, others []app.Application) {
	for _, a := range apps {
		if matches(a) {
			matching = append(matching, a)
		} else {
			others = append(others, a)
		}
	}
	return matching, others
}

// runInTurn runs one application at a time.
func (d *deployment) runInTurn(t *testing.T, apps []app.Application, timeLimit time.Duration) results {
	all := results{}
	for _, a := range apps {
		all[a.Name] = a.Run(t.Context(), d.broker, timeLimit)
	}
	return all
}

// runTogether runs the light forms of all applications at once. If the surrounding has a rolling restart, they repeat
// until it is over.
func (d *deployment) runTogether(t *testing.T, apps []app.Application, timeLimit time.Duration) results {
	sums := make([]score.Result, len(apps))
	repeating, stopRepeating := context.WithCancel(t.Context())
	var running sync.WaitGroup
	for i, a := range apps {
		running.Go(func() {
			for again := true; again; again = repeating.Err() == nil {
				sums[i].Add(a.Light().Run(t.Context(), d.broker, timeLimit))
				load.Pause(repeating, repeatDelay)
			}
		})
	}
	if d.surrounding.event == app.Restart {
		load.Pause(t.Context(), firstRestartDelay)
		d.restartInTurn(t)
	}
	stopRepeating()
	running.Wait()

	all := results{}
	for i, a := range apps {
		all[a.Name] = sums[i]
	}
	return all
}

func must(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}
