package load

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Rules reports what a node's clients could rely on during an interval, given the injected faults.
// Implementations must be safe for concurrent use.
type Rules interface {
	// MayClose reports whether a "connection" or "channel" may close with err.
	MayClose(node int, what string, err *amqp091.Error, from, to time.Time) bool
	// Serves reports whether the node had to serve its clients throughout the interval.
	Serves(node int, from, to time.Time) bool
	// Describe returns the node's state during the interval, for failure messages.
	Describe(node int, from, to time.Time) string
}

// Workload holds all clients of one run and their Journal.
type Workload struct {
	*Journal
	Prefix         string        // prefix of queue and exchange names
	Heartbeat      time.Duration // heartbeat interval that clients request
	IntervalFactor int           // factor by which client intervals are stretched

	t     testing.TB
	urls  []string // of nodes that have clients
	rules Rules
	seed  uint64

	publishCtx, consumeCtx        context.Context
	stopPublishing, stopConsuming context.CancelFunc
	publishers, consumers         sync.WaitGroup
	backlogFlows                  []Flow // flows whose consumers have not started
}

// DefaultHeartbeat is the default of Workload.Heartbeat.
const DefaultHeartbeat = 10 * time.Second

// NewWorkload returns a Workload for the nodes at urls, without starting clients. seed determines the
// clients' random choices.
func NewWorkload(t testing.TB, urls []string, rules Rules, prefix string, seed uint64) *Workload {
	w := &Workload{Journal: NewJournal(), t: t, urls: urls, rules: rules, Prefix: prefix, Heartbeat: DefaultHeartbeat, IntervalFactor: 1, seed: seed}
	w.publishCtx, w.stopPublishing = context.WithCancel(t.Context())
	w.consumeCtx, w.stopConsuming = context.WithCancel(t.Context())
	return w
}

// Begin starts clients at every node: those of each flow, one that declares queues and one with an exclusive
// queue.
func (w *Workload) Begin(flows []Flow) {
	for i := 1; i <= len(w.urls); i++ {
		for _, f := range flows {
			if f.Period > 0 {
				w.publishers.Go(func() { w.publish(i, f) })
			}
			if (f.Prefetch > 0 || f.Get) && !f.Backlog {
				w.consumers.Go(func() { w.consume(i, f) })
			}
		}
		w.publishers.Go(func() { w.runExclusiveClient(i) })
		w.publishers.Go(func() { w.declareLoop(i) })
	}
	for _, f := range flows {
		if f.Backlog {
			w.backlogFlows = append(w.backlogFlows, f)
		}
	}
}

// StopPublishing stops the publishers, waits for outstanding confirms, and starts the backlog consumers.
func (w *Workload) StopPublishing() {
	w.stopPublishing()
	w.publishers.Wait()
	w.ConsumeBacklogs()
}

// ConsumeBacklogs starts the consumers of flows with Backlog set.
func (w *Workload) ConsumeBacklogs() {
	for _, f := range w.backlogFlows {
		for i := 1; i <= len(w.urls); i++ {
			w.consumers.Go(func() { w.consume(i, f) })
		}
	}
	w.backlogFlows = nil
}

// StopConsuming stops the consumers and waits for them.
func (w *Workload) StopConsuming() {
	w.stopConsuming()
	w.consumers.Wait()
}

// OpenSession opens an extra connection to a node. Its closing is never a violation.
func (w *Workload) OpenSession(node int, name string) (*Session, error) {
	s := &Session{w: w, name: name, node: node}
	s.closing.Store(true)
	err := s.connect()
	if err != nil {
		s.Close()
	}
	return s, err
}

// newRand returns a random source for one client, so that its choices are independent of other clients.
func (w *Workload) newRand(name string, node int) *rand.Rand {
	sum := uint64(node)
	for _, c := range []byte(name) {
		sum = sum*31 + uint64(c)
	}
	return rand.New(rand.NewPCG(w.seed, sum))
}

func (w *Workload) scaleInterval(d time.Duration) time.Duration {
	return d * time.Duration(w.IntervalFactor)
}

// Pause sleeps for d or until ctx is done. Use it to pace load or faults, never to wait for a condition.
func Pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	}
}
