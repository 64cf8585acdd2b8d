package envelope

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"warren/amqp/wire"
	"warren/mq/basic"
	"warren/test/harness/client"
)

// These times are measured on the run's clock.
const probePeriod, probeTimeout, disagreementMax = time.Second, 3 * time.Second, 10 * time.Second

var errNack = errors.New("the node sent basic.nack")

// probeQueues returns as many names as the cluster has groups.
func (r *run) probeQueues() (names []string) {
	for i := range groupsPerNode * len(r.nodes) {
		names = append(names, fmt.Sprint("probe", i))
	}
	return names
}

// withTimeout is like context.WithTimeout, on the run's clock.
func (r *run) withTimeout(timeout time.Duration) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(r.ctx)
	deadline := r.now() + timeout
	go func() {
		defer cancel()
		for ctx.Err() == nil && r.now() < deadline {
			sleep(ctx, clockPeriod)
		}
	}()
	return ctx, cancel
}

// pause is like sleep on the run's clock, so that a busy machine does not get more probes.
func (r *run) pause(d time.Duration) bool {
	ctx, cancel := r.withTimeout(d)
	defer cancel()
	<-ctx.Done()
	return r.ctx.Err() == nil
}

// runProbes records what happens to new clients of a node.
func (r *run) runProbes(index int) {
	for n := r.nodes[index]; r.pause(probePeriod); {
		result, err := r.probe(index)
		n.newClient.Store(&result)
		if err != nil {
			n.lastError.Store(new(err.Error()))
		}
	}
}

func (r *run) probe(index int) (outcome, error) {
	ctx, cancel := r.withTimeout(probeTimeout)
	defer cancel()
	c, err := r.dialAMQP(ctx, index, "/")
	if err != nil {
		return refused, err
	}
	err = c.call(1, &wire.ConfirmSelect{})
	if err != nil {
		return refused, err
	}
	for _, queue := range r.probeQueues() {
		err = c.sendThrough(queue)
		switch {
		case err == nil:
		case ctx.Err() != nil || errors.Is(err, errNack):
			return unconfirmed, err
		default:
			return refused, err
		}
	}
	return served, nil
}

// sendThrough subscribes to a queue, publishes to it and waits for the confirm. Any probe may receive the message.
func (c *amqpConn) sendThrough(queue string) error {
	subscribe := wire.AppendMethod(nil, 1, &wire.BasicConsume{Queue: queue, NoAck: true})
	_, err := c.Write(appendPublishHead(subscribe, "", queue, 0, basic.Properties{}))
	for err == nil {
		var m wire.Method
		m, err = c.nextMethod()
		switch m.(type) {
		case *wire.BasicAck:
			return nil
		case *wire.BasicNack:
			return errNack
		}
	}
	return err
}

func (r *run) experiences() (all []experience) {
	for _, n := range r.nodes {
		all = append(all, experience{newClient: *n.newClient.Load(), blocked: n.blocked.Load()})
	}
	return all
}

func (c healthCheck) isCommand() bool { return !strings.HasPrefix(c.name, "/") }

// watchHealthCheck fails the run if a node's check disagrees with the clients for longer than disagreementMax.
func (r *run) watchHealthCheck(index int, check healthCheck) {
	n, period := r.nodes[index], probePeriod
	if check.isCommand() {
		period = ctlPeriod
	}
	agreed := true
	var since time.Duration
	for r.pause(period) {
		if agreed {
			since = r.now()
		}
		got, text := r.ask(n, check)
		all := r.experiences()

		// The probes have queues of their own, so they do not see that a full disk blocks the large ones.
		seesBlock := check.name == clusterAlarmsPath && r.drive().smallDisk && strings.Contains(text, "the largest queues wait")
		agreed = seesBlock || check.want(all[index], all).allows(got)
		if !agreed && r.now()-since > disagreementMax {
			r.fail("health", "for %v, %s %s on %s (%.300s), but the nodes' clients see %q; last error: %s",
				disagreementMax, check.name, got, n.Name(), strings.TrimSpace(text), all, *n.lastError.Load())
		}
	}
}

func (r *run) ask(n *node, check healthCheck) (_ answer, text string) {
	if check.isCommand() {
		out, err := n.Ctl(check.name)
		if err != nil {
			return fails, out
		}
		return passes, out
	}
	ctx, cancel := r.withTimeout(probeTimeout)
	defer cancel()
	response, err := client.Guest(n.HTTP()).Try(ctx, http.MethodGet, check.name, nil)
	switch {
	case err != nil:
		return silent, err.Error()
	case response.StatusCode == http.StatusOK:
		return passes, string(response.Body)
	case response.StatusCode == http.StatusServiceUnavailable:
		return fails, string(response.Body)
	}
	return silent, response.Status
}

// watchHealthyNode fails the run if another node's illness keeps this one from serving its clients.
func (r *run) watchHealthyNode(index int) {
	n := r.nodes[index]
	for servedAt := r.now(); sleep(r.ctx, clockPeriod); {
		own := r.experiences()[index]
		if own.isServed() {
			servedAt = r.now()
		}
		if r.now()-servedAt > serviceTimeout {
			r.fail("isolation", "%s is at no limit, but for %v its %v; last error: %s", n.Name(), serviceTimeout, own, *n.lastError.Load())
		}
	}
}
