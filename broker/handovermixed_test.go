package broker

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/browse"
	"warren/broker/outbox"
	"warren/broker/topology/arguments"
	"warren/mq"
)

// mixedHandoverTest hands over messages from "q" as dead letters, as delayed messages and by moves. Each
// message goes to "all" and to either "a" or "b", which are often full. Each seed selects different features
// and faults.
type mixedHandoverTest struct {
	*testing.T
	*rand.Rand
	h           *testCluster
	s           *client
	arguments   mq.Table // arguments of "q"
	transient   bool
	largeBodies bool
	sent        []string
	consumed    []string // bodies consumed from "a" and "b"
}

func (f *mixedHandoverTest) oneIn(n int) bool { return f.IntN(n) == 0 }

func (f *mixedHandoverTest) declareSource() {
	f.s.mustDeclare(f.T, mq.QueueDeclare{Name: "q", Durable: !f.transient, Exclusive: f.transient, Args: f.arguments})
}

func (f *mixedHandoverTest) nextBody() string {
	f.sent = append(f.sent, fmt.Sprint(len(f.sent)))
	size := f.IntN(4000)
	if f.largeBodies && f.oneIn(30) {
		size = 2*outbox.PartBytes + 1
	}
	return f.sent[len(f.sent)-1] + strings.Repeat(" ", size)
}

func trimBodies(bodies []string) []string {
	for i := range bodies {
		bodies[i] = strings.TrimSpace(bodies[i])
	}
	return bodies
}

func (f *mixedHandoverTest) setUp() {
	h, t := f.h, f.T
	f.largeBodies, f.transient = f.oneIn(4), f.oneIn(6)
	f.arguments = args("x-dead-letter-exchange", "amq.fanout", "x-dead-letter-strategy", "at-least-once")
	for _, extraArgs := range []mq.Table{
		args("x-max-priority", int32(3)), args("x-max-length-bytes", int32(1<<30)), args("x-delivery-limit", int32(0)), args(arguments.DedupExchange, true),
	} {
		if f.oneIn(3) {
			f.arguments = append(f.arguments, extraArgs...)
		}
	}
	f.s.mustChange(t, mq.ExchangeDeclare{Name: "any", Type: "x-random", Durable: true}, mq.ExchangeBind{Source: "amq.fanout", Destination: "any"},
		mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: args(arguments.DelayedType, "fanout")},
		mq.ExchangeBind{Source: "later", Destination: "amq.fanout"},
		mq.QueueDeclare{Name: "all", Durable: true}, mq.QueueBind{Queue: "all", Exchange: "amq.fanout"},
		mq.QueueDeclare{Name: "parked", Durable: true})
	for i, q := range []string{"a", "b"} {
		h.nodes[i].open(t).mustChange(t, mq.QueueDeclare{Name: q, Durable: true, Args: rejectPublishArgs(10)}, mq.QueueBind{Queue: q, Exchange: "any"})
	}
	f.declareSource()
	for g := range mq.GroupID(3) {
		h.setCommitDelay(g+1, time.Duration(f.IntN(4))*3*time.Millisecond)
	}
}

func (f *mixedHandoverTest) runRandomOperation() {
	h, t := f.h, f.T
	switch f.IntN(7) {
	case 0, 1:
		for range f.IntN(10) {
			f.s.publishTo(t, "", "q", f.nextBody(), 1)
		}
		advanceTime(2 * time.Millisecond)
	case 2:
		f.s.publishTo(t, "", "q", f.nextBody(), -1)
		f.s.settle(t, mq.Discard, f.s.mustGet(t, "q"))
	case 3:
		for range f.IntN(10) {
			f.s.publishWithHeaders(t, "later", "", f.nextBody(), args("x-delay", int32(1+f.IntN(50))))
		}
	case 4:
		for range f.IntN(10) {
			f.s.publishTo(t, "", "parked", f.nextBody(), -1)
		}
		n := h.nodes[f.IntN(3)]
		_, _ = n.Mover().Begin(&move.Order{Queue: n.View().Queue("/", "parked"), To: browse.Destination{Exchange: "amq.fanout"}})
	case 5:
		q := []string{"a", "b"}[f.IntN(2)]
		for range 10 {
			d, ok, err := f.s.Get(t.Context(), q, false)
			if err != nil || !ok {
				break
			}
			f.consumed = append(f.consumed, strings.TrimSpace(string(d.Content.Body())))
			f.s.settle(t, mq.Ack, d)
		}
	case 6:
		if f.oneIn(3) {
			advanceTime(3 * time.Second)
			f.s.mustChange(t, mq.QueueDelete{Name: "q"})
			f.declareSource()
		}
	}
}

func (f *mixedHandoverTest) injectRandomFault() {
	h, t := f.h, f.T
	g, n := mq.GroupID(1+f.IntN(3)), h.nodes[f.IntN(3)]
	l := h.groups[g]
	switch f.IntN(9) {
	case 0, 1:
		h.setLeader(g, n)
	case 2, 3: // some proposals fail, or their outcome is unknown to their leader
		bits := f.Uint32() & f.Uint32() & 0xfff
		failRandomly := func() bool { bits >>= 1; return bits&1 == 1 }
		l.mu.Lock()
		if f.oneIn(2) {
			l.failAfterCommit = failRandomly
		} else {
			l.shouldFail = failRandomly
		}
		l.mu.Unlock()
	case 4:
		if l.leader != n.id {
			h.restoreFromOwnSnapshot(g, n)
			h.setLeader(g, n)
		}
	case 5:
		_ = h.relocateQueue(t, n, []string{"q", "a", "all", "parked"}[f.IntN(4)], g)
	case 6:
		advanceTime(time.Duration(f.IntN(1<<f.IntN(13))) * time.Millisecond)
	case 7:
		if n != h.nodes[0] && n != f.s.node {
			time.AfterFunc(time.Duration(f.IntN(2000))*time.Millisecond, h.lag(mq.MetadataGroup, n))
			f.s.mustChange(t, mq.ExchangeDeclare{Name: fmt.Sprint("x", f.Uint32()), Type: "fanout"})
		}
	case 8:
		if other := h.nodes[f.IntN(3)]; other != n {
			h.disconnect(n, other)
			advanceTime(time.Duration(f.IntN(100)) * time.Millisecond)
			h.reconnect(n, other)
		}
	}
}

func TestHandoversArriveOnceWithMixedFaults(t *testing.T) {
	for seed := range uint64(seedCount(40)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			runSimulated(t, func(t *testing.T) {
				h := newPagingCluster(t, 3, 3, int64(seed%2)*tinyMemory).withNewestLevel(t)
				h.awaitLeaders(t)
				f := &mixedHandoverTest{T: t, Rand: rand.New(rand.NewPCG(seed, 2)), h: h, s: h.nodes[seed%3].open(t)}
				f.setUp()
				for range 30 {
					f.runRandomOperation()
					f.injectRandomFault()
				}
				advanceTime(time.Minute)
				parked := trimBodies(f.s.getAll(t, "parked"))
				wantSameElements(t, append(trimBodies(append(f.s.getUntilIdle(t, "a"), f.s.getUntilIdle(t, "b")...)), append(f.consumed, parked...)...), f.sent)
				wantSameElements(t, append(trimBodies(f.s.getAll(t, "all")), parked...), f.sent)
				for _, n := range h.nodes {
					n.Sweep()
				}
				advanceTime(time.Second)
				h.wantEmptyAndEqual(t)
			})
		})
	}
}
