package driver

import (
	"slices"

	"warren/test/sim/queue/history"
	"warren/test/sim/queue/ops"
)

// resourceLocked is the reply code for a queue that is exclusive to another connection.
const resourceLocked = 405

// BeginDrain makes all clients acknowledge the messages that they hold and receive from now on.
func (d *Driver) BeginDrain() {
	// Repeat the set-up, because its steps may have failed or been removed when the schedule was shrunk.
	d.runCommand(ops.Step{Op: ops.AddVHost})
	if d.hasUser() {
		d.runCommand(ops.Step{Op: ops.SetPermissions, Pattern: ".*"})
	}
	d.mu.Lock()
	defer d.mu.Unlock()
	d.draining = true
	for _, c := range d.clients {
		if ch := c.channel(); ch != nil {
			ch.settle(0, ops.Ack)
			ch.enqueueCommit()
			if links, ok := ch.protocol.(*amqp10Protocol); ok {
				links.resumeLinks()
			}
		}
	}
}

func (d *Driver) hasUser() bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return d.password != ""
}

// Drain starts a consumer on each existing queue that has no consumer. It never adds a second consumer,
// because that would hide an existing consumer that has stalled.
func (d *Driver) Drain(queues []string) {
	for _, q := range queues {
		step := ops.Step{Op: ops.Consume, Queue: q}
		if d.hasConsumer(q) || d.consumeOn(d.drainClient(q), step).Code != resourceLocked {
			continue
		}
		if owner := d.exclusiveOwner(q); owner != nil {
			d.consumeOn(owner, step)
		}
	}
}

// consumeOn starts a consumer on c and returns its request, or an empty request if c could not connect.
func (d *Driver) consumeOn(c *client, s ops.Step) *history.Request {
	r := new(history.Request)
	d.mu.Lock()
	done := c.enqueue(func() {
		if ch := c.ensureChannel(); ch != nil {
			r = ch.consume(s)
		}
	})
	d.mu.Unlock()
	<-done
	return r
}

func (d *Driver) hasConsumer(queue string) bool {
	d.mu.Lock()
	defer d.mu.Unlock()
	return slices.ContainsFunc(d.history.Consumers, func(c *history.Consumer) bool {
		return c.Start.Queue == queue && c.Start.Outcome == history.Done && c.Ending == history.Open
	})
}

// drainClient returns a client for one queue, so that an error closes no other consumer's channel.
func (d *Driver) drainClient(queue string) *client {
	d.mu.Lock()
	defer d.mu.Unlock()
	if d.drainClients[queue] == nil {
		d.drainClients[queue] = &client{Client: ops.Client{Node: len(d.clients)}, driver: d}
		d.clients = append(d.clients, d.drainClients[queue])
	}
	return d.drainClients[queue]
}

// exclusiveOwner returns the connected client that last declared a queue exclusively, or nil.
func (d *Driver) exclusiveOwner(queue string) *client {
	d.mu.Lock()
	defer d.mu.Unlock()
	for _, r := range slices.Backward(d.history.Requests) {
		if r.Op != ops.DeclareQueue || r.Queue != queue || !r.Exclusive || r.Outcome == history.Refused {
			continue
		}
		if c := d.clients[r.Client]; c.connection != nil && c.connection.record == r.Channel.Connection {
			return c
		}
	}
	return nil
}
