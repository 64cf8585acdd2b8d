package load

import (
	"context"
	"math/rand/v2"
	"sync"
	"testing"
	"time"

	amqp091 "github.com/rabbitmq/amqp091-go"
)

// Rules say what clients of a node could count on, from one time to another. They
// know what was done to the nodes. Clients call them at any time.
type Rules interface {
	// MayClose tells whether a "connection" or "channel" may end so.
	MayClose(node int, what string, err *amqp091.Error, from, to time.Time) bool
	// Serves tells whether the node was to serve its clients all the while.
	Serves(node int, from, to time.Time) bool
	// Tell is how the node was, for people.
	Tell(node int, from, to time.Time) string
}

// World is all clients of one run, and what they saw.
type World struct {
	*Journal
	Prefix    string        // of the names of queues and exchanges
	Heartbeat time.Duration // that clients ask for
	Slowness  int           // how many times less than usual clients do

	t     testing.TB
	urls  []string // of nodes that have clients
	rules Rules
	seed  uint64

	publishing, consuming         context.Context
	stopPublishing, stopConsuming context.CancelFunc
	publishers, consumers         sync.WaitGroup
	backlogs                      []Flow // that have no consumers yet
}

// HeartbeatUsual is what clients ask for unless a World says something else.
const HeartbeatUsual = 10 * time.Second

// NewWorld makes one without clients, for the nodes at urls. What clients do by
// chance depends on seed.
func NewWorld(t testing.TB, urls []string, rules Rules, prefix string, seed uint64) *World {
	w := &World{Journal: NewJournal(), t: t, urls: urls, rules: rules, Prefix: prefix, Heartbeat: HeartbeatUsual, Slowness: 1, seed: seed}
	w.publishing, w.stopPublishing = context.WithCancel(t.Context())
	w.consuming, w.stopConsuming = context.WithCancel(t.Context())
	return w
}

// Begin has clients of each flow at every node, and some that declare queues and
// have exclusive ones.
func (w *World) Begin(flows []Flow) {
	for i := 1; i <= len(w.urls); i++ {
		for _, f := range flows {
			if f.Period > 0 {
				w.publishers.Go(func() { w.publish(i, f) })
			}
			if (f.Prefetch > 0 || f.Get) && !f.Stock {
				w.consumers.Go(func() { w.consume(i, f) })
			}
		}
		w.publishers.Go(func() { w.runExclusiveClient(i) })
		w.publishers.Go(func() { w.declareLoop(i) })
	}
	for _, f := range flows {
		if f.Stock {
			w.backlogs = append(w.backlogs, f)
		}
	}
}

// StopPublishing returns when everything that was published is answered. What was kept
// in stock until now has consumers then.
func (w *World) StopPublishing() {
	w.stopPublishing()
	w.publishers.Wait()
	w.Sell()
}

// Sell has consumers come for what is in stock.
func (w *World) Sell() {
	for _, f := range w.backlogs {
		for i := 1; i <= len(w.urls); i++ {
			w.consumers.Go(func() { w.consume(i, f) })
		}
	}
	w.backlogs = nil
}

// StopConsuming returns when consumers have gone.
func (w *World) StopConsuming() {
	w.stopConsuming()
	w.consumers.Wait()
}

// Visit is one more connection at a node, whose end nobody judges.
func (w *World) Visit(node int, name string) (*Guest, error) {
	g := &Guest{w: w, base: name, node: node}
	g.closing.Store(true)
	return g, g.connect()
}

// newRand is a client's own, so that it does not depend on what the others do.
func (w *World) newRand(name string, node int) *rand.Rand {
	sum := uint64(node)
	for _, c := range []byte(name) {
		sum = sum*31 + uint64(c)
	}
	return rand.New(rand.NewPCG(w.seed, sum))
}

// scaleInterval is a time between two things that clients do.
func (w *World) scaleInterval(d time.Duration) time.Duration { return d * time.Duration(w.Slowness) }

// Pause waits; it is for the pace of a load or of faults, never for a condition.
func Pause(ctx context.Context, d time.Duration) {
	t := time.NewTimer(d)
	defer t.Stop()
	select {
	case <-ctx.Done():
	case <-t.C:
	}
}
