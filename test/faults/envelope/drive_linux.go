package envelope

import (
	"context"
	"slices"
	"sync"
	"time"

	"warren/amqp/wire"
	"warren/mq"
)

const (
	// The times are measured on the run's clock. A state is held for long enough to expose a wrong health check.
	reachTimeout, remedyTimeout = 3 * time.Minute, 30 * time.Second
	holdTime                    = disagreementMax + 2*ctlPeriod

	healthyNodeMemory = 4 * memoryLimit
	faultyVHost       = "faulty" // of the application that causes the trouble
)

// drive takes the first node to one of its limits, and back.
type drive struct {
	smallDisk bool // which needs root
	manyFiles bool // memory runs out before the descriptors do
	// press starts to exhaust the resource, and goes on until ctx ends. Its connections stay open after that.
	press func(r *run, ctx context.Context)
	// atLimit, if set, runs once the node has stopped serving.
	atLimit func(*run)
	// remedy does what docs/operate/troubleshooting.md says.
	remedy func(*run)
}

func (r *run) drive() drive { return drives[r.load.drive] }

func (r *run) drivePhases() []phase {
	return []phase{
		{"preparing the limits", r.prepareLimits},
		{"starting", r.startProbedNodes},
		{"driving to the limit", r.reachLimit},
		{"applying the remedy", r.applyRemedy},
	}
}

func (r *run) prepareLimits() {
	if r.drive().smallDisk {
		r.mountSmallDisk(r.nodes[0], smallDiskMiB)
	}
	for _, n := range r.nodes[1:] {
		n.setMemory(healthyNodeMemory)
	}
}

func (r *run) startProbedNodes() {
	r.watchers.Go(r.watchMemory)
	r.watchers.Go(r.watchSockets)
	r.watchers.Go(r.watchProgress)
	r.startNodes(r.nodes...)
	r.mustCtl("add_vhost", faultyVHost)
	r.mustCtl("set_permissions", "--vhost", faultyVHost, "guest", ".*", ".*", ".*")
	for _, queue := range r.probeQueues() {
		r.call("/", &wire.QueueDeclare{Queue: queue, Durable: true, Arguments: mq.Table{{Key: "x-queue-leader-locator", Value: "balanced"}}})
	}
	var connected sync.WaitGroup
	for i, n := range r.nodes {
		n.lastError.Store(new(none))
		n.newClient.Store(new(refused))
		connected.Add(1)
		r.watchers.Go(func() { r.runBystander(i, sync.OnceFunc(connected.Done)) })
		r.watchers.Go(func() { r.runProbes(i) })
	}
	connected.Wait()
	r.await(r.allAreServed)
	for i := range r.nodes {
		for _, check := range healthChecks {
			if i == 0 || !check.isCommand() { // a command costs a process
				r.watchers.Go(func() { r.watchHealthCheck(i, check) })
			}
		}
		if i > 0 {
			r.watchers.Go(func() { r.watchHealthyNode(i) })
		}
	}
}

func (r *run) allAreServed() bool {
	return !slices.ContainsFunc(r.experiences(), experience.isUnserved)
}

// reachLimit returns when the first node has failed its clients for holdTime in total, and still does.
func (r *run) reachLimit() {
	ctx, cancel := context.WithCancel(r.ctx)
	defer cancel()
	r.drive().press(r, ctx)
	start, last := r.now(), r.now()
	var illFor time.Duration
	r.await(func() bool {
		r.recordProgress()
		now := r.now()
		if r.experiences()[0].isUnserved() {
			illFor += now - last
		}
		last = now
		if now-start > reachTimeout {
			r.fail("limit", "the node still serves its clients after %d steps", r.sent.Load())
		}
		return illFor > holdTime
	})
	if r.drive().atLimit != nil {
		r.drive().atLimit(r)
	}
	r.Logf("after %d steps, %v", r.sent.Load(), r.experiences()[0])
}

// applyRemedy requires that service returns within remedyTimeout of the operator's first command, and lasts.
func (r *run) applyRemedy() {
	start := r.now()
	done := newGate()
	r.clients.Go(func() {
		defer done.open()
		r.drive().remedy(r)
	})
	illAt := start
	recovered := r.await(func() bool {
		r.recordProgress()
		if !r.allAreServed() {
			illAt = r.now()
		}
		if illAt-start > remedyTimeout {
			r.fail("remedy", "after %v, the nodes' clients see %q; last error: %s", remedyTimeout, r.experiences(), *r.nodes[0].lastError.Load())
		}
		return r.now()-illAt > holdTime
	})
	if recovered && done.wait(r.ctx) {
		r.Logf("service returned after %.1f s", (illAt - start).Seconds())
	}
}

// mustCtl runs an operator's command on the first node.
func (r *run) mustCtl(args ...string) {
	out, err := r.nodes[0].Ctl(args...)
	if err != nil {
		r.fail("remedy", "ctl %s: %v: %s", args[0], err, out[max(0, len(out)-300):])
	}
}
