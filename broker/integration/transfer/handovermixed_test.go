package transfer

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"warren/broker/admin/move"
	"warren/broker/brokertest"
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
	h           *brokertest.Cluster
	s           *brokertest.Client
	arguments   mq.Table // arguments of "q"
	transient   bool
	largeBodies bool
	sent        []string
	consumed    []string // bodies consumed from "a" and "b"
}

func (f *mixedHandoverTest) oneIn(n int) bool { return f.IntN(n) == 0 }

func (f *mixedHandoverTest) declareSource() {
	f.s.MustDeclare(f.T, mq.QueueDeclare{Name: "q", Durable: !f.transient, Exclusive: f.transient, Args: f.arguments})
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
	f.arguments = brokertest.Args("x-dead-letter-exchange", "amq.fanout", "x-dead-letter-strategy", "at-least-once")
	for _, extraArgs := range []mq.Table{
		brokertest.Args("x-max-priority", int32(3)), brokertest.Args("x-max-length-bytes", int32(1<<30)), brokertest.Args("x-delivery-limit", int32(0)), brokertest.Args(arguments.DedupExchange, true),
	} {
		if f.oneIn(3) {
			f.arguments = append(f.arguments, extraArgs...)
		}
	}
	f.s.MustChange(t, mq.ExchangeDeclare{Name: "any", Type: "x-random", Durable: true}, mq.ExchangeBind{Source: "amq.fanout", Destination: "any"},
		mq.ExchangeDeclare{Name: "later", Type: arguments.DelayedExchange, Durable: true, Args: brokertest.Args(arguments.DelayedType, "fanout")},
		mq.ExchangeBind{Source: "later", Destination: "amq.fanout"},
		mq.QueueDeclare{Name: "all", Durable: true}, mq.QueueBind{Queue: "all", Exchange: "amq.fanout"},
		mq.QueueDeclare{Name: "parked", Durable: true})
	for i, q := range []string{"a", "b"} {
		h.Nodes[i].Connect(t).MustChange(t, mq.QueueDeclare{Name: q, Durable: true, Args: brokertest.RejectPublishArgs(10)}, mq.QueueBind{Queue: q, Exchange: "any"})
	}
	f.declareSource()
	for g := range mq.GroupID(3) {
		h.SetCommitDelay(g+1, time.Duration(f.IntN(4))*3*time.Millisecond)
	}
}

func (f *mixedHandoverTest) runRandomOperation() {
	h, t := f.h, f.T
	switch f.IntN(7) {
	case 0, 1:
		for range f.IntN(10) {
			f.s.PublishTo(t, "", "q", f.nextBody(), 1)
		}
		brokertest.AdvanceTime(2 * time.Millisecond)
	case 2:
		f.s.PublishTo(t, "", "q", f.nextBody(), -1)
		f.s.MustSettle(t, mq.Discard, f.s.MustGet(t, "q"))
	case 3:
		for range f.IntN(10) {
			f.s.PublishWithHeaders(t, "later", "", f.nextBody(), brokertest.Args("x-delay", int32(1+f.IntN(50))))
		}
	case 4:
		for range f.IntN(10) {
			f.s.PublishTo(t, "", "parked", f.nextBody(), -1)
		}
		n := h.Nodes[f.IntN(3)]
		_, _ = n.Mover().Begin(&move.Order{Queue: n.View().Queue("/", "parked"), To: browse.Destination{Exchange: "amq.fanout"}})
	case 5:
		q := []string{"a", "b"}[f.IntN(2)]
		for range 10 {
			d, ok, err := f.s.Get(t.Context(), q, false)
			if err != nil || !ok {
				break
			}
			f.consumed = append(f.consumed, strings.TrimSpace(string(d.Content.Body())))
			f.s.MustSettle(t, mq.Ack, d)
		}
	case 6:
		if f.oneIn(3) {
			brokertest.AdvanceTime(3 * time.Second)
			f.s.MustChange(t, mq.QueueDelete{Name: "q"})
			f.declareSource()
		}
	}
}

func (f *mixedHandoverTest) injectRandomFault() {
	h, t := f.h, f.T
	g, n := mq.GroupID(1+f.IntN(3)), h.Nodes[f.IntN(3)]
	l := h.Groups[g]
	switch f.IntN(9) {
	case 0, 1:
		h.SetLeader(g, n)
	case 2, 3: // some proposals fail, or their outcome is unknown to their leader
		bits := f.Uint32() & f.Uint32() & 0xfff
		failRandomly := func() bool { bits >>= 1; return bits&1 == 1 }
		l.Mu.Lock()
		if f.oneIn(2) {
			l.FailAfterCommit = failRandomly
		} else {
			l.ShouldFail = failRandomly
		}
		l.Mu.Unlock()
	case 4:
		if l.Leader != n.ID {
			h.RestoreFromOwnSnapshot(g, n)
			h.SetLeader(g, n)
		}
	case 5:
		_ = h.RelocateQueue(t, n, []string{"q", "a", "all", "parked"}[f.IntN(4)], g)
	case 6:
		brokertest.AdvanceTime(time.Duration(f.IntN(1<<f.IntN(13))) * time.Millisecond)
	case 7:
		if n != h.Nodes[0] && n != f.s.Node {
			time.AfterFunc(time.Duration(f.IntN(2000))*time.Millisecond, h.Lag(mq.MetadataGroup, n))
			f.s.MustChange(t, mq.ExchangeDeclare{Name: fmt.Sprint("x", f.Uint32()), Type: "fanout"})
		}
	case 8:
		if other := h.Nodes[f.IntN(3)]; other != n {
			h.Disconnect(n, other)
			brokertest.AdvanceTime(time.Duration(f.IntN(100)) * time.Millisecond)
			h.Reconnect(n, other)
		}
	}
}

func TestHandoversArriveOnceWithMixedFaults(t *testing.T) {
	for seed := range uint64(seedCount(40)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			brokertest.RunSimulated(t, func(t *testing.T) {
				h := brokertest.NewPagingCluster(t, 3, 3, int64(seed%2)*brokertest.TinyMemory)
				h.AwaitLeaders(t)
				f := &mixedHandoverTest{T: t, Rand: rand.New(rand.NewPCG(seed, 2)), h: h, s: h.Nodes[seed%3].Connect(t)}
				f.setUp()
				for range 30 {
					f.runRandomOperation()
					f.injectRandomFault()
				}
				brokertest.AdvanceTime(time.Minute)
				parked := trimBodies(f.s.GetAll(t, "parked"))
				brokertest.WantSameElements(t, append(trimBodies(append(f.s.GetUntilIdle(t, "a"), f.s.GetUntilIdle(t, "b")...)), append(f.consumed, parked...)...), f.sent)
				brokertest.WantSameElements(t, append(trimBodies(f.s.GetAll(t, "all")), parked...), f.sent)
				for _, n := range h.Nodes {
					n.Sweep()
				}
				brokertest.AdvanceTime(time.Second)
				h.WantEmptyAndEqual(t)
			})
		})
	}
}
