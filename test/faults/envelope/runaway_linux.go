package envelope

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"strings"
	"sync"
	"time"
)

const (
	// The times are measured on the run's clock. Publishers count as blocked after blockedQuiet without a confirm.
	blockedQuiet, blockedHold, outageTime = 2 * time.Second, 3 * time.Second, 3 * time.Second
	// neighbourWaitMax is how long a bystander may wait for a message beside a runaway, while all nodes run.
	neighbourWaitMax = 5 * time.Second

	// Beside a runaway, a bystander sends larger messages more often, so that it needs space too.
	busyBystanderPeriod, busyBystanderBytes = 20 * time.Millisecond, 4000
)

func (r *run) runawayPhases() []phase {
	return []phase{
		{"mounting the disks", r.mountSmallDisks},
		{"starting", r.startBesideRunaway},
		{"declaring", r.declareTopology},
		{"connecting", r.connectClients},
		{"filling the space", r.beside(r.fillSpace)},
		{"killing the nodes in turn", r.restartInTurn},
		{"holding the block", r.holdBlock},
		{"applying the remedy", r.removeBacklog},
		{"draining", r.drain},
	}
}

func (r *run) mountSmallDisks() {
	for _, n := range r.nodes {
		if r.load.Disk > 0 {
			r.mountSmallDisk(n, r.load.Disk)
		}
	}
}

func (r *run) startBesideRunaway() {
	r.start()
	if r.load.Quota > 0 {
		r.mustCtl("set_vhost_limits", fmt.Sprintf(`{"max-bytes": %d}`, r.load.Quota<<20))
	}
	for _, n := range r.nodes {
		r.watchers.Go(func() { r.watchNeighbour(n) })
	}
}

// watchNeighbour fails the run if a node raises an alarm, is not ready, or lets its bystander wait. Only the last two
// are excused while a node is down.
func (r *run) watchNeighbour(n *node) {
	var failedAt time.Duration
	for sleep(r.ctx, clockPeriod) {
		_, metrics, _ := n.Site().Get("/metrics")
		if alarm := alarmSample.Find(metrics); alarm != nil {
			r.fail("neighbour", "%s reports %s", n.Name(), strings.TrimSpace(string(alarm)))
		}

		code, reason, err := n.Site().Readiness()
		if slices.ContainsFunc(r.nodes, func(n *node) bool { return n.down.Load() }) {
			failedAt = r.now()
			continue
		}
		if code != http.StatusOK {
			r.fail("service", "%s is not ready: %s, %v", n.Name(), reason, err)
		}

		waited := r.now() - max(failedAt, time.Duration(n.lastServed.Load()))
		if waited > neighbourWaitMax {
			r.fail("service", "the bystander of %s has waited for %v; last error: %s", n.Name(), neighbourWaitMax, *n.lastError.Load())
		}
	}
}

// onPublisherBlocked counts the notices to the publishers of a runaway, and checks that they name the cause.
func (r *run) onPublisherBlocked(blocked bool, reason string) {
	if !blocked {
		return
	}
	if r.load.givesWay() {
		r.fail("block", "a publisher is blocked because of kept messages: %s", reason)
	}
	r.blockNotices.Add(1)

	names := r.load.mayBeBlocked()
	for _, name := range r.exclusiveNames.Range {
		names = append(names, name.(string))
	}
	if !slices.ContainsFunc(names, func(name string) bool { return strings.Contains(reason, "'"+name+"'") }) {
		r.fail("block", "connection.blocked names none of the runaway's queues: %q", reason)
	}
}

// fillSpace publishes until the publishers are blocked.
func (r *run) fillSpace() {
	r.publishGate.open()
	r.awaitBlocked()
	r.Logf("blocked after %d MiB", r.receipts.Load()*int64(r.load.Size*r.load.Queues)>>20)
}

// awaitBlocked waits for connection.blocked in AMQP 0-9-1. Unless a slow reader keeps making room, it also waits until
// the confirms have stopped.
func (r *run) awaitBlocked() {
	if r.load.PublishProtocol == amqp {
		r.stallReason.Store(&Violation{Kind: "block", Detail: "the publishers get neither confirms nor connection.blocked"})
		r.await(func() bool { return r.blockNotices.Load() > 0 || r.publishersLeft.Load() == 0 })
	}
	if r.load.Start == startLate {
		r.awaitQuiet(&r.receipts)
	}

	if r.publishersLeft.Load() == 0 {
		r.fail("block", "all %d messages were accepted, although they do not fit", r.load.Messages)
	}
}

// restartInTurn keeps each node down for long enough that others lead its groups. The block must outlast that, or
// watchNeighbour sees an alarm.
func (r *run) restartInTurn() {
	for _, index := range r.load.restartedNodes() {
		r.killNode(r.nodes[index])
		r.pause(outageTime)
		r.startNodes(r.nodes[index])
	}
}

func (r *run) killNode(n *node) {
	r.markDown([]*node{n})
	n.pid.Store(0)
	n.Kill()
}

// beside runs a phase while the last node is down, or while the first queue moves again and again, if the load says so.
func (r *run) beside(phase func()) func() {
	return func() {
		switch last := r.nodes[len(r.nodes)-1]; r.load.Beside {
		case besideAbsence:
			r.killNode(last)
			phase()
			r.startNodes(last)
		case besideMoves:
			ctx, stop := context.WithCancel(r.ctx)
			var mover sync.WaitGroup
			mover.Go(func() { r.keepMoving(ctx) })
			phase()
			stop()
			mover.Wait()
		default:
			phase()
		}
	}
}

// keepMoving ignores why a move fails. The queue outgrows the room for its copy, and some loads delete it.
func (r *run) keepMoving(ctx context.Context) {
	for sleep(ctx, retryPeriod) {
		_, _ = r.nodes[0].Ctl("move_queue", queueName(0))
	}
}

func (r *run) holdBlock() {
	if r.load.Start == startLate { // otherwise the readers may have made room for all messages by now
		r.awaitBlocked()
	}
	r.recordProgress()
	r.pause(blockedHold)
}

// removeBacklog runs the load's event, which must unblock the publishers without the help of consumers. A stream is
// read first, because its deletion excuses any loss.
func (r *run) removeBacklog() {
	if r.load.Kind == stream {
		r.consumeGate.open()
		r.awaitFirstSink("the reader lacks confirmed messages")
	}

	if r.load.Event != none {
		receipts := r.receipts.Load()
		r.runEvent()
		r.stallReason.Store(&Violation{Kind: "block", Detail: "the publishers stay blocked after the " + r.load.Event})
		r.await(func() bool { return r.receipts.Load() > receipts })
	}
	r.consumeGate.open()
}

// mayBeBlocked returns the names of the queues and exchanges that hold the backlog.
func (l Load) mayBeBlocked() (names []string) {
	for queue := range l.Queues {
		names = append(names, queueName(queue))
	}
	if l.Delay > 0 {
		names = append(names, inputExchange)
	}
	return names
}
