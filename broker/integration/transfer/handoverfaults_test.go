package transfer

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/mq"
)

// handoverFaultTest expires and rejects messages of "q" while injecting faults. The dead letters go to "all"
// and randomly to "a" or "b", which are often full.
type handoverFaultTest struct {
	*testing.T
	*rand.Rand
	h        *brokertest.Cluster
	s        *brokertest.Client
	sent     []string
	consumed []string // bodies consumed from "a" and "b"
}

func (f *handoverFaultTest) declareSource() {
	f.s.MustDeclare(f.T, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-dead-letter-exchange", "amq.fanout", "x-dead-letter-strategy", "at-least-once")})
}

func (f *handoverFaultTest) publish(ttlMs int64) {
	f.sent = append(f.sent, fmt.Sprint(len(f.sent)))
	f.s.PublishTo(f.T, "", "q", f.sent[len(f.sent)-1], ttlMs)
}

func (f *handoverFaultTest) runRandomAction() {
	h, t := f.h, f.T
	g, n := mq.GroupID(1+f.IntN(3)), h.Nodes[f.IntN(3)]
	switch f.IntN(12) {
	case 0, 1:
		for range f.IntN(20) {
			f.publish(1)
		}
		brokertest.AdvanceTime(50 * time.Millisecond)
	case 2, 3:
		f.publish(-1)
		f.s.MustSettle(t, mq.Discard, f.s.MustGet(t, "q"))
	case 4:
		f.consumed = append(f.consumed, f.s.GetAll(t, []string{"a", "b"}[f.IntN(2)])...)
		brokertest.AdvanceTime(time.Second) // until the messages' removal is committed, a failover would deliver them again
	case 5, 6:
		h.SetLeader(g, n)
	case 7: // the outcome of some proposals is unknown to their leader
		l, failuresLeft := h.Groups[g], 3
		l.Mu.Lock()
		l.FailAfterCommit = func() bool { failuresLeft--; return failuresLeft >= 0 }
		l.Mu.Unlock()
	case 8: // a follower restores a snapshot and becomes the leader
		if l := h.Groups[g]; l.Leader != n.ID {
			h.RestoreFromOwnSnapshot(g, n)
			h.SetLeader(g, n)
		}
	case 9:
		_ = h.RelocateQueue(t, n, []string{"q", "a", "all"}[f.IntN(3)], g) // fails for a queue with waiting dead letters
	case 10:
		brokertest.AdvanceTime(time.Duration(f.IntN(3000)) * time.Millisecond)
	case 11:
		brokertest.AdvanceTime(3 * time.Second) // every message has been consumed or has expired
		f.s.MustChange(t, mq.QueueDelete{Name: "q"})
		f.declareSource()
	}
}

func TestEveryDeadLetterArrivesOnceUnderRandomFaults(t *testing.T) {
	for seed := range uint64(seedCount(100)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			brokertest.WithCluster(t, 3, func(t *testing.T, h *brokertest.Cluster) {
				f := &handoverFaultTest{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), h: h, s: h.Nodes[seed%3].Connect(t)}
				f.s.MustChange(t, mq.ExchangeDeclare{Name: "any", Type: "x-random", Durable: true}, mq.ExchangeBind{Source: "amq.fanout", Destination: "any"},
					mq.QueueDeclare{Name: "all", Durable: true}, mq.QueueBind{Queue: "all", Exchange: "amq.fanout"})
				for i, q := range []string{"a", "b"} {
					h.Nodes[i].Connect(t).MustChange(t, mq.QueueDeclare{Name: q, Durable: true, Args: brokertest.RejectPublishArgs(10)}, mq.QueueBind{Queue: q, Exchange: "any"})
				}
				f.declareSource()
				for range 60 {
					f.runRandomAction()
				}
				brokertest.WantSameElements(t, append(append(f.consumed, f.s.GetUntilIdle(t, "a")...), f.s.GetUntilIdle(t, "b")...), f.sent)
				brokertest.WantSameElements(t, f.s.GetAll(t, "all"), f.sent)
				for _, n := range h.Nodes {
					n.Sweep() // removes the copies left by cancelled relocations
				}
				brokertest.AdvanceTime(time.Second)
				h.WantEmptyAndEqual(t)
			})
		})
	}
}
