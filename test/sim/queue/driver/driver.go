package driver

import (
	"context"
	"net"
	"net/http"
	"sync"
	"time"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
	"warren/test/sim/runner"
)

const (
	// stepWait is how long the next step waits for a synchronous one, so that steps continue during an
	// outage.
	stepWait = 800 * time.Millisecond
	// responseWait is longer than any timeout of the broker.
	responseWait = 40 * time.Second
	// The administrator of every broker.
	adminUser, adminPassword = "guest", "guest"
)

// Broker is the system under test.
type Broker interface {
	// Node maps any index to the number of a member.
	Node(index int) int
	DialAMQP(ctx context.Context, node int) (net.Conn, error)
	DialSTOMP(ctx context.Context, node int) (net.Conn, error)
	// HTTP returns a client for a node's HTTP API, and its base URL.
	HTTP(node int) (*http.Client, string)
}

// Driver runs the steps of one vhost.
type Driver struct {
	world        *runner.World
	broker       Broker
	clientSpecs  []ops.Client
	name         string // of the vhost and of the restricted user
	start        time.Time
	runningSteps sync.WaitGroup
	readers      sync.WaitGroup

	// mu guards the remaining fields, and all clients and connections. It is never held while waiting.
	mu              sync.Mutex
	history         history.History
	lastTime        history.Time
	clients         []*client
	drainClients    map[string]*client // by queue
	serverNames     map[string]string  // by alias; see brokerName
	draining        bool
	rejectionCounts map[int]int    // by message: settlements other than Ack so far
	sentAddresses   map[int]string // by message, for those of AMQP 1.0 clients
	requester       requester
	backup          *savedBackup
	latestChange    <-chan struct{} // closed when the latest ChangeQueue or FinishChange has returned
	password        string          // the restricted user's latest password
}

// newDriver returns a Driver for a vhost with the given name.
func newDriver(world *runner.World, b Broker, name string) *Driver {
	specs := world.Schedule.Clients
	d := &Driver{
		world: world, broker: b, clientSpecs: specs, name: name, start: world.Epoch,
		drainClients: map[string]*client{}, serverNames: map[string]string{}, rejectionCounts: map[int]int{}, sentAddresses: map[int]string{},
	}
	for _, c := range specs {
		d.clients = append(d.clients, &client{Client: c, driver: d})
	}
	return d
}

// now returns a strictly increasing time. The caller holds d.mu.
func (d *Driver) now() history.Time {
	d.lastTime = max(d.lastTime+1, time.Since(d.start))
	return d.lastTime
}

// startStep starts a step. wait returns when the next step may begin.
func (d *Driver) startStep(s ops.Step) (wait func()) {
	c, done := d.clients[s.Client], d.launchStep(s)
	return func() {
		if c.blockedStep != nil && !awaitClosed(c.blockedStep, time.Microsecond) {
			return // the other clients continue during an outage
		}
		if !awaitClosed(done, stepWait) {
			c.blockedStep = done
		}
	}
}

// launchStep starts a step in the background. Commands stay in order with the other steps of their client.
func (d *Driver) launchStep(s ops.Step) <-chan struct{} {
	d.mu.Lock()
	defer d.mu.Unlock()
	c := d.clients[s.Client]
	change := d.latestChange
	using := func(work func()) func() {
		return func() {
			if s.AfterChange && change != nil {
				<-change
			}
			d.world.Using(&s, d.name, s.Queue, work)()
		}
	}
	switch {
	case s.UnlessCommitting && c.awaitsCommit():
		return d.runAfter(nil, func() {})
	case s.Op == ops.Tail:
		return d.runAfter(nil, using(func() { d.pollTail(s) }))
	case s.Op == ops.List:
		return d.runAfter(nil, using(func() { d.listConnections(s) }))
	case s.Op == ops.Login || s.Op == ops.HTTPLogin:
		return d.runAfter(nil, using(func() { d.tryLogins(s) }))
	case s.Op == ops.MoveQueue || s.Op == ops.MoveMessages || s.Op == ops.Backup && s.Async:
		return d.runAfter(c.stepsDone, using(func() { d.runCommand(s) })) // these are slow, and overlap the client's next steps
	case s.Op == ops.ChangeQueue || s.Op == ops.FinishChange:
		d.latestChange = d.runAfter(c.stepsDone, using(func() { d.runCommand(s) }))
		return d.latestChange
	case s.Op.IsCommand():
		return c.enqueue(using(func() { d.runCommand(s) }))
	}
	return c.enqueue(using(func() { c.perform(s) }))
}

// runAfter runs work once previous is closed, or at once if it is nil.
func (d *Driver) runAfter(previous <-chan struct{}, work func()) <-chan struct{} {
	done := make(chan struct{})
	d.runningSteps.Go(func() {
		defer close(done)
		if previous != nil {
			<-previous
		}
		work()
	})
	return done
}

// History calls inspect with the history so far. The history is valid only during the call.
func (d *Driver) History(inspect func(*history.History)) {
	d.mu.Lock()
	defer d.mu.Unlock()
	inspect(&d.history)
}

// Close ends all connections, and deletes the vhost and the user. It fails if the vhost may remain.
func (d *Driver) Close() error {
	d.mu.Lock()
	d.draining = false // no more commits are started
	for _, c := range d.clients {
		if c.connection != nil {
			c.connection.end(history.Crashed)
		}
	}
	d.mu.Unlock()
	d.readers.Wait()
	d.runningSteps.Wait()
	err := d.tryCommand(ops.Step{Op: ops.DeleteVHost})
	if d.hasUser() {
		d.runCommand(ops.Step{Op: ops.DeleteUser})
	}
	return err
}

// recordRequest records the start of a step. The caller holds d.mu.
func (d *Driver) recordRequest(s ops.Step, ch *history.Channel) *history.Request {
	r := &history.Request{Step: s, Span: history.Span{From: d.now(), To: history.Never}, Channel: ch}
	d.history.Requests = append(d.history.Requests, r)
	return r
}

func awaitClosed(done <-chan struct{}, limit time.Duration) bool {
	t := time.NewTimer(limit)
	defer t.Stop()
	select {
	case <-done:
		return true
	case <-t.C:
		return false
	}
}

func pause(d time.Duration) {
	if d > 0 {
		awaitClosed(nil, d)
	}
}
