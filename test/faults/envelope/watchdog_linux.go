package envelope

import (
	"context"
	"fmt"
	"strings"
	"time"

	"warren/amqp/wire"
	"warren/test/harness"
)

const (
	memoryPeriod    = 20 * time.Millisecond
	clockPeriod     = 200 * time.Millisecond
	bystanderPeriod = 500 * time.Millisecond
	ctlPeriod       = 3 * time.Second
	bystanderQueue  = "bystander"

	// progressTimeout and serviceTimeout are measured on the run's clock; see run.now.
	progressTimeout = 20 * time.Second
	serviceTimeout  = 15 * time.Second
	slowdownMax     = 8 // the run's clock is at most this many times slower than real time

	// The nodes may use cpuFactor times the estimated CPU time, plus cpuSlack. idleShare is the fraction of a
	// CPU that is allowed for idle nodes and the suite's checks.
	cpuFactor, cpuSlack, idleShare = 6, 4 * time.Second, 0.1
)

// now returns the time on the run's clock, which omits the time for which the nodes waited for a CPU.
// A busy machine therefore extends all deadlines.
func (r *run) now() time.Duration { return time.Duration(r.clock.Load()) }

// countedTime returns the part of an interval that counts on the run's clock. During the interval a node ran
// on a CPU for the time used, and waited for a CPU for the time waited.
func countedTime(interval, used, waited time.Duration) time.Duration {
	interval = min(interval, 2*clockPeriod) // any excess means that the suite itself was delayed
	if waited <= 0 {
		return interval
	}
	return max(interval-waited, time.Duration(float64(interval)*float64(used)/float64(used+waited)))
}

func (r *run) watchMemory() {
	for sleep(r.ctx, memoryPeriod) {
		for _, n := range r.allNodes() {
			sockets := n.socketBytes.Load()
			used := harness.Memory(int(n.pid.Load()), "RssAnon") + sockets
			r.peakMemory.Store(max(r.peakMemory.Load(), used))
			if used > n.memory {
				r.fail("memory", "%s uses %d MiB of %d MiB, including %d MiB in sockets", n.Name(), used>>20, n.memory>>20, sockets>>20)
			}
		}
	}
}

// watchProgress advances the clock, and fails the run if it makes no progress or uses too much CPU time.
func (r *run) watchProgress() {
	type usage struct{ used, waited time.Duration }
	lastUsage := map[int]usage{}
	var progress int64
	var progressAt time.Duration
	for last := time.Now(); sleep(r.ctx, clockPeriod); {
		interval := time.Since(last)
		last = last.Add(interval)
		counted, used := interval, time.Duration(0)
		for _, n := range r.allNodes() {
			pid := int(n.pid.Load())
			if current := (usage{harness.CPUTime(pid), harness.CPUWait(pid)}); current.used > 0 {
				used += current.used - lastUsage[pid].used
				counted = min(counted, countedTime(interval, current.used-lastUsage[pid].used, current.waited-lastUsage[pid].waited))
				lastUsage[pid] = current
			}
		}
		r.clock.Add(int64(max(counted, min(interval, 2*clockPeriod)/slowdownMax)))
		if p := r.progress.Load(); p != progress {
			progress, progressAt = p, r.now()
		} else if r.now()-progressAt > progressTimeout {
			r.failStalled()
		}
		idle := time.Duration(idleShare * float64(len(r.allNodes())) * float64(r.now()))
		total := time.Duration(r.cpu.Add(int64(used)))
		expected := r.load.estimatedCost() + r.load.hotKeyCost() + r.load.streamReadCost() + r.load.standbyCost() + r.load.recallCost()
		expected += r.load.changeCost() + time.Duration(r.redeclarations.Load())*redeclarationCost
		hasEstimate := r.load.drive == "" && !r.load.isRunaway() && !r.load.givesWay()
		if hasEstimate && total > cpuFactor*expected+cpuSlack+idle {
			r.fail("cost", "the nodes have used %.1f s of CPU time for a load that is estimated at %.1f s", total.Seconds(), expected.Seconds())
		}
	}
}

func (r *run) failStalled() {
	kind, detail := "progress", fmt.Sprintf("%d of %d messages are sent, and %d deliveries arrived", r.sent.Load(), r.load.Messages, r.tracker.arrivalCount.Load())
	if v := r.stallReason.Load(); v != nil {
		kind, detail = v.Kind, v.Detail
	}
	if name := r.nodeWithAlarm(); name != "" {
		detail += "; " + name + " has an alarm"
	}
	if err := r.clientError.Load(); err != nil {
		detail += "; the last client error was: " + *err
	}
	r.fail(kind, "no progress for %v: %s", progressTimeout, detail)
}

// watchService fails the run if a node does not serve ctl, or does not serve the bystander although there is no alarm.
func (r *run) watchService(n *node) {
	for sleep(r.ctx, clockPeriod) {
		now := r.now()
		if n.down.Load() {
			n.lastCtlResponse.Store(int64(now))
		}
		waited := now - time.Duration(n.lastServed.Load())
		if n.down.Load() || n.blocked.Load() || waited > serviceTimeout/3 && r.nodeWithAlarm() != "" {
			n.lastServed.Store(int64(now))
		} else if waited > serviceTimeout {
			r.fail("service", "%s has not served an unrelated client for %v, without an alarm; last error: %s", n.Name(), serviceTimeout, *n.lastError.Load())
		}
		if now-time.Duration(n.lastCtlResponse.Load()) > serviceTimeout+ctlPeriod {
			r.fail("service", "%s has not answered ctl for %v; last error: %s", n.Name(), serviceTimeout, *n.lastError.Load())
		}
	}
}

// runCtl periodically runs `warren ctl status` on a node.
func (r *run) runCtl(n *node) {
	for sleep(r.ctx, ctlPeriod) {
		if out, err := n.Ctl("status"); err != nil {
			n.lastError.Store(new(fmt.Sprintf("ctl: %v: %s", err, strings.TrimSpace(out))))
		} else {
			n.lastCtlResponse.Store(int64(r.now()))
		}
	}
}

// runBystander runs the bystander, a client that sends small messages through a durable queue unrelated to
// the load.
func (r *run) runBystander(index int, ready func()) {
	defer ready()
	for n := r.nodes[index]; r.ctx.Err() == nil; sleep(r.ctx, bystanderPeriod) {
		ctx, cancel := context.WithCancel(r.ctx)
		err := r.runBystanderSession(ctx, index, ready)
		cancel()
		n.blocked.Store(false)
		n.lastError.Store(new(fmt.Sprint(err)))
	}
}

func (r *run) runBystanderSession(ctx context.Context, index int, ready func()) error {
	n, queue := r.nodes[index], fmt.Sprint(bystanderQueue, index)
	c, err := r.dialAMQP(ctx, index, r.load.bystanderVHost())
	if err != nil {
		return err
	}
	c.onBlocked = func(blocked bool, reason string) {
		n.blocked.Store(blocked)
		if blocked && (r.load.isRunaway() || r.load.givesWay()) {
			r.fail("neighbour", "the bystander of %s is blocked: %s", n.Name(), reason)
		}
	}
	err = c.call(1, &wire.QueueDeclare{Queue: queue, Durable: true}, &wire.ConfirmSelect{}, &wire.BasicConsume{Queue: queue})

	publish, period := encodeMessage(queue, 0), bystanderPeriod
	if r.load.isRunaway() {
		publish, period = encodeMessage(queue, busyBystanderBytes), busyBystanderPeriod
	}
	for ; err == nil && ctx.Err() == nil; sleep(ctx, period) {
		_, err = c.Write(publish)
		for confirmed, delivered := false, false; err == nil && !(confirmed && delivered); {
			n.lastError.Store(new(fmt.Sprintf("none; its message is confirmed: %t, delivered: %t", confirmed, delivered)))

			var m wire.Method
			switch m, err = c.nextMethod(); m := m.(type) {
			case nil:
			case *wire.BasicAck:
				confirmed = true
			case *wire.BasicDeliver:
				delivered = true
				_, err = c.Write(wire.AppendAck(nil, 1, m.DeliveryTag, false))
			default:
				err = fmt.Errorf("the node sent %s", wire.MethodName(m.ID()))
			}
		}
		if err == nil {
			n.lastServed.Store(int64(r.now()))
			ready()
		}
	}
	return err
}
