package driver

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"warren/amqp/wire"
	"warren/test/sim/link/model"
	"warren/test/sim/link/ops"
)

const (
	pollInterval = 250 * time.Millisecond
	// awaitTimeout is how long a wait on healthy clusters may last. Each delivery restarts it.
	awaitTimeout = 45 * time.Second
	// drainTimeout bounds every wait, even if a link never stops delivering.
	drainTimeout = 5 * time.Minute
	// quietPeriod is how long consumers wait for late duplicates.
	quietPeriod = time.Second
	// linkStartTime is how long a new link may take to connect to its source while the clusters are healthy.
	linkStartTime = 2 * time.Second
)

// await polls until try succeeds, and otherwise returns its last error.
func (p *program) await(try func() error) error {
	for start := p.Now(); ; time.Sleep(pollInterval) {
		err := try()
		lastActivity := start
		p.withHistory(func(h *model.History) {
			if n := len(h.Deliveries); n > 0 {
				lastActivity = max(lastActivity, h.Deliveries[n-1].At)
			}
		})
		if err == nil || p.Now()-lastActivity > awaitTimeout || p.Now()-start > drainTimeout {
			return err
		}
	}
}

// setUp creates the vhost on both sides, with its queues and exchanges. It also starts the link, unless
// Program.Late is set.
func (p *program) setUp() (err error) {
	for side := range p.Clusters {
		err = errors.Join(err, p.put(side, 0, "/api/vhosts/"+p.vhost, object{}))
		for _, name := range []string{"guest", user} {
			err = errors.Join(err, p.put(side, 0, "/api/permissions/"+p.vhost+"/"+name, object{"configure": ".*", "write": ".*", "read": ".*"}))
		}
	}
	for _, q := range p.Queues() {
		if !p.LateSource || q != p.Origin() {
			err = errors.Join(err, p.callMethods(q.Side, 0, p.declareMethods(q)...))
		}
	}
	if p.FromExchange {
		err = errors.Join(err, p.callMethods(p.From, 0, wire.ExchangeDeclare{Exchange: ops.Source, Type: "direct", Durable: true}))
	}
	if err != nil || p.Late {
		return err
	}
	if err := p.perform(ops.Step{Op: ops.SetLink, Prefetch: p.Prefetch}, false); err != nil {
		return err
	}
	if p.LateSource || p.LateDestination { // the link cannot run yet
		time.Sleep(linkStartTime)
		return nil
	}
	return p.await(func() error { return p.checkLinks(1) })
}

// checkLinks checks that, on each side that hosts a link, all members report the same count running links.
func (p *program) checkLinks(count int) error {
	for _, host := range p.Hosts() {
		var first []linkStatus
		for node := range p.Clusters[host].Size() {
			statuses, err := p.linkStatuses(host, node)
			if node == 0 {
				first = statuses
			}
			if err != nil || len(statuses) != count || count > 0 && (!statuses[0].isRunning() || statuses[0].Node != first[0].Node) {
				return fmt.Errorf("member %d of side %d shows the links %+v, and %d should run (error: %v)", node, host, statuses, count, err)
			}
		}
	}
	return nil
}

// verify runs on the healed clusters. The link must forward the backlog and new messages, and stop when it is
// deleted.
func (p *program) verify() error {
	if err := p.await(p.repairLink); err != nil {
		return err
	}
	p.withHistory(func(h *model.History) { h.HealedAt = p.Now() })
	sources := slices.DeleteFunc(p.Queues(), func(q ops.Place) bool { return p.UsesExchange() || q != p.Origin() })
	destinations := slices.DeleteFunc(p.Queues(), func(q ops.Place) bool { return slices.Contains(sources, q) })
	sources = slices.DeleteFunc(sources, p.IsStream) // a stream keeps the messages that the link has forwarded
	stop := p.drain(destinations, false)
	err := p.await(p.probeLink)
	if err == nil && p.DeleteAfter == 0 {
		p.awaitArrivals()
		time.Sleep(quietPeriod)
		err = p.await(func() error { return p.checkLinks(1) })
	}
	err = errors.Join(err, p.await(p.removeLink))
	stopSources := p.drain(sources, true)
	p.awaitArrivals()
	time.Sleep(quietPeriod)
	stop()
	stopSources()
	for side := range p.Clusters {
		err = errors.Join(err, p.await(func() error { return p.remove(side, 0, "/api/vhosts/"+p.vhost) }))
	}
	return err
}

// repairLink restores the link and the queues and bindings that it needs. It does not disturb a working link.
func (p *program) repairLink() (err error) {
	if p.Kind == ops.Migration {
		return p.repairMigration()
	}
	p.gateOpen.Store(true)
	setLinkStep, needsSetLink := ops.Step{Op: ops.SetLink, Prefetch: p.Prefetch}, true
	p.withHistory(func(h *model.History) {
		for _, r := range h.Requests {
			if r.Op == ops.SetLink {
				setLinkStep.Prefetch = r.Prefetch
				needsSetLink = needsSetLink && (p.DeleteAfter == 0 || r.Error != "") // a shovel that has finished must not start again
			}
		}
	})
	for _, q := range p.Queues() {
		if p.Kind == ops.ExchangeFederation || p.Predeclared || p.LateSource && q == p.Origin() {
			err = errors.Join(err, p.callMethods(q.Side, 0, p.declareMethods(q)...))
		}
	}
	if needsSetLink {
		err = errors.Join(err, p.perform(setLinkStep, false))
	}
	return err
}

// probeLink publishes new messages until one has crossed the link in each direction, or until the link has finished.
func (p *program) probeLink() (err error) {
	for _, side := range []int{p.From, p.To}[:len(p.Hosts())] {
		if p.DeleteAfter != 0 {
			err = p.checkLinks(0)
		} else if !p.historySatisfies(func(h *model.History) bool { return model.HasCrossedLink(h, side) }) {
			err = fmt.Errorf("no new message of side %d has crossed the link: %v", side, p.checkLinks(1))
		}
		if err != nil {
			p.publish(ops.Step{Side: side, Count: 3, Bytes: 20, Key: ops.FirstKey})
			return err
		}
	}
	return nil
}

func (p *program) awaitArrivals() {
	_ = p.await(func() error { // the model reports the missing messages
		if !p.historySatisfies(model.AllArrived) {
			return errors.New("messages are missing")
		}
		return nil
	})
}

// removeLink deletes the link, and requires that it has no status and no connection left.
func (p *program) removeLink() error {
	if p.checkLinks(0) != nil {
		return errors.Join(p.perform(ops.Step{Op: ops.DeleteLink}, false), errors.New("the deleted link still has a status"))
	}
	if p.historySatisfies(func(h *model.History) bool {
		return slices.ContainsFunc(h.Connections, func(c *model.Connection) bool { return c.To == model.Never })
	}) {
		return errors.New("the deleted link is still connected")
	}
	return nil
}

// drain consumes from queues until stop is called.
func (p *program) drain(queues []ops.Place, leftover bool) (stop func()) {
	ctx, cancel := context.WithCancel(context.Background())
	var consumers sync.WaitGroup
	for _, q := range queues {
		consumers.Go(func() {
			for node := 0; ctx.Err() == nil; node++ {
				p.consume(ctx, q, node, 100, leftover)
				time.Sleep(pollInterval)
			}
		})
	}
	return func() {
		cancel()
		consumers.Wait()
	}
}
