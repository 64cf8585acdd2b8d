package driver

import (
	"errors"
	"fmt"
	"net/http"
	"slices"
	"sync"
	"time"

	amqpwire "warren/amqp/wire"
	"warren/frontend/mqtt/wire"
	"warren/test/sim/mqtt/model"
	"warren/test/sim/mqtt/ops"
	"warren/test/sim/remote"
)

const (
	// shortExpiryMax is the longest expiry interval that a run waits for.
	shortExpiryMax = 5 * time.Second
	// retryWait is how long a phase repeats a request. It covers the broker's periodic sweep.
	retryWait = 90 * time.Second
)

type object = map[string]any

func (p *program) setUp() error {
	return errors.Join(
		remote.Request(p.cluster(), 0, http.MethodPut, "/api/vhosts/"+p.vhost, object{}, nil),
		remote.Request(p.cluster(), 0, http.MethodPut, "/api/permissions/"+p.vhost+"/guest", object{"configure": ".*", "write": ".*", "read": ".*"}, nil),
		remote.CallOnce(p.cluster(), 0, p.vhost,
			amqpwire.QueueDeclare{Queue: auditQueue, Durable: true}, amqpwire.QueueBind{Queue: auditQueue, Exchange: exchange, RoutingKey: "#"}),
		p.addStranger(),
	)
}

// retry repeats a request on each node in turn, until it succeeds.
func retry(what string, request func(node int) error) error {
	start := time.Now()
	for node := 0; ; node++ {
		err := request(node)
		if err == nil {
			return nil
		}
		if time.Since(start) > retryWait {
			return fmt.Errorf("%s: %w", what, err)
		}
		time.Sleep(max(100*time.Millisecond, time.Since(start)/2))
	}
}

// verify first observes what the broker does for absent devices. It then connects all devices, so that they finish
// their publishes and receive the rest, and finally reads the retained messages and the AMQP queue.
func (p *program) verify() error {
	time.Sleep(2 * pingInterval) // the devices notice the connections that ended with a fault
	time.Sleep(p.timeUntilDue())
	if err := retry("list the queues", p.recordStored); err != nil {
		return err
	}
	marker := func(node int) error { return p.publishAMQP(ops.Step{Node: node, Topic: "marker", Count: 1, Bytes: 1}) }
	if err := retry("publish", marker); err != nil { // all wills that are due must precede it
		return err
	}
	if err := p.eachDevice((*device).finishPublishes); err != nil {
		return err
	}
	p.awaitSilence()
	for _, d := range p.devices {
		d.disconnect(ops.Clean)
	}
	time.Sleep(pingInterval)
	if err := retry("read the retained messages", p.readRetained); err != nil {
		return err
	}
	return retry("read the AMQP queue", p.readAudit)
}

// timeUntilDue returns how long it takes until the model requires the wills and the expiries of absent devices.
func (p *program) timeUntilDue() (wait time.Duration) {
	p.mu.Lock()
	defer p.mu.Unlock()
	var healedAt time.Duration
	for _, f := range p.FaultsWithin(0) {
		healedAt = max(healedAt, f.To)
	}
	last := map[int]*model.Connection{}
	for _, c := range p.history.Connections {
		last[c.Device] = c
	}
	for _, c := range last {
		if c.Ended == model.Never || (c.Will == nil || c.Disconnected) && (c.Expiry == 0 || c.Expiry > shortExpiryMax) {
			continue
		}
		due := max(c.Ended, healedAt) + 2*model.Grace + c.WillDelay + pingInterval
		if c.Expiry <= shortExpiryMax {
			due += c.Expiry
		}
		if c.Abandoned {
			due += keepAlive*3/2 + model.Grace
		}
		wait = max(wait, due-p.Now())
	}
	return wait
}

func (p *program) eachDevice(do func(*device) error) error {
	errs := make([]error, len(p.devices))
	var all sync.WaitGroup
	for i, d := range p.devices {
		all.Go(func() { errs[i] = do(d) })
	}
	all.Wait()
	return errors.Join(errs...)
}

func (d *device) finishPublishes() error {
	return retry("finish the publishes of "+ops.ClientID(d.number), func(node int) error {
		c := d.ensureConnection(d.number + node)
		if c == nil {
			return errors.New("cannot connect")
		}
		sentAt := d.Now() // a later packet shows that the connection is alive
		ok := c.await("response to a publish", func() bool { return len(d.unfinished) == 0 && c.record.LastHeard > sentAt })
		defer d.mu.Unlock()
		if !ok {
			return errors.New(c.record.Failure)
		}
		return nil
	})
}

// awaitSilence waits until no device has had a delivery for long enough that the model expects no more.
func (p *program) awaitSilence() {
	for start, count := time.Now(), -1; time.Since(start) < retryWait; time.Sleep(model.Grace + 2*pingInterval) {
		p.mu.Lock()
		previous := count
		count = len(p.history.Deliveries)
		p.mu.Unlock()
		if count == previous {
			return
		}
	}
}

func (p *program) listQueues(node int) (names []string, err error) {
	var queues []struct{ Name string }
	err = remote.Request(p.cluster(), node, http.MethodGet, "/api/queues/"+p.vhost+"?columns=name", nil, &queues)
	for _, q := range queues {
		names = append(names, q.Name)
	}
	return names, err
}

func (p *program) recordStored(node int) error {
	startedAt := p.Now()
	names, err := p.listQueues(node)
	p.mu.Lock()
	defer p.mu.Unlock()
	p.history.StoredAt = startedAt
	for i := range p.devices {
		if slices.Contains(names, "mqtt-subscription-"+ops.ClientID(i)+"qos1") {
			p.history.Stored = append(p.history.Stored, i)
		}
	}
	return err
}

func (p *program) closeAll() {
	p.mu.Lock()
	for _, c := range p.connections {
		c.closeLocked(nil)
	}
	p.mu.Unlock()
	p.readers.Wait()
}

// cleanUp discards all sessions, checks that their queues are gone, and deletes the vhost.
func (p *program) cleanUp() error {
	err := p.eachDevice(func(d *device) error { return retry("discard a session", d.discardSession) })
	if err != nil {
		return err
	}
	err = retry("all sessions have ended", func(node int) error {
		names, err := p.listQueues(node)
		if err == nil && !slices.Equal(names, []string{auditQueue}) {
			err = fmt.Errorf("the queues are %v", names)
		}
		return err
	})
	return errors.Join(err, retry("delete the vhost", func(node int) error { return remote.Remove(p.cluster(), node, "/api/vhosts/"+p.vhost) }))
}

func (d *device) discardSession(node int) error {
	client, err := d.dial(node, wire.V311)
	if err != nil {
		return err
	}
	defer client.Conn.Close()
	if _, err := handshake(client, newConnect(d.vhost, ops.ClientID(d.number), wire.V311)); err != nil {
		return err
	}
	return client.Send(&wire.Disconnect{})
}
