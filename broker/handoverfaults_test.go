package broker

import (
	"fmt"
	"math/rand/v2"
	"testing"
	"time"

	"warren/mq"
)

// handoverFaultTest expires and rejects messages of "q" while injecting faults. The dead letters go to "all"
// and randomly to "a" or "b", which are often full.
type handoverFaultTest struct {
	*testing.T
	*rand.Rand
	h        *testCluster
	s        *client
	sent     []string
	consumed []string // bodies consumed from "a" and "b"
}

func (f *handoverFaultTest) declareSource() {
	f.s.mustDeclare(f.T, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-dead-letter-exchange", "amq.fanout", "x-dead-letter-strategy", "at-least-once")})
}

func (f *handoverFaultTest) publish(ttlMs int64) {
	f.sent = append(f.sent, fmt.Sprint(len(f.sent)))
	f.s.publishTo(f.T, "", "q", f.sent[len(f.sent)-1], ttlMs)
}

func (f *handoverFaultTest) runRandomAction() {
	h, t := f.h, f.T
	g, n := mq.GroupID(1+f.IntN(3)), h.nodes[f.IntN(3)]
	switch f.IntN(12) {
	case 0, 1:
		for range f.IntN(20) {
			f.publish(1)
		}
		advanceTime(50 * time.Millisecond)
	case 2, 3:
		f.publish(-1)
		f.s.settle(t, mq.Discard, f.s.mustGet(t, "q"))
	case 4:
		f.consumed = append(f.consumed, f.s.getAll(t, []string{"a", "b"}[f.IntN(2)])...)
		advanceTime(time.Second) // until the messages' removal is committed, a failover would deliver them again
	case 5, 6:
		h.setLeader(g, n)
	case 7: // the outcome of some proposals is unknown to their leader
		l, failuresLeft := h.groups[g], 3
		l.mu.Lock()
		l.failAfterCommit = func() bool { failuresLeft--; return failuresLeft >= 0 }
		l.mu.Unlock()
	case 8: // a follower restores a snapshot and becomes the leader
		if l := h.groups[g]; l.leader != n.id {
			h.restoreFromOwnSnapshot(g, n)
			h.setLeader(g, n)
		}
	case 9:
		_ = h.relocateQueue(t, n, []string{"q", "a", "all"}[f.IntN(3)], g) // fails for a queue with waiting dead letters
	case 10:
		advanceTime(time.Duration(f.IntN(3000)) * time.Millisecond)
	case 11:
		advanceTime(3 * time.Second) // every message has been consumed or has expired
		f.s.mustChange(t, mq.QueueDelete{Name: "q"})
		f.declareSource()
	}
}

func TestEveryDeadLetterArrivesOnceUnderRandomFaults(t *testing.T) {
	for seed := range uint64(seedCount(100)) {
		t.Run(fmt.Sprint("seed ", seed), func(t *testing.T) {
			atNewestLevel(t, 3, func(t *testing.T, h *testCluster) {
				f := &handoverFaultTest{T: t, Rand: rand.New(rand.NewPCG(seed, 1)), h: h, s: h.nodes[seed%3].open(t)}
				f.s.mustChange(t, mq.ExchangeDeclare{Name: "any", Type: "x-random", Durable: true}, mq.ExchangeBind{Source: "amq.fanout", Destination: "any"},
					mq.QueueDeclare{Name: "all", Durable: true}, mq.QueueBind{Queue: "all", Exchange: "amq.fanout"})
				for i, q := range []string{"a", "b"} {
					h.nodes[i].open(t).mustChange(t, mq.QueueDeclare{Name: q, Durable: true, Args: rejectPublishArgs(10)}, mq.QueueBind{Queue: q, Exchange: "any"})
				}
				f.declareSource()
				for range 60 {
					f.runRandomAction()
				}
				wantSameElements(t, append(append(f.consumed, f.s.getUntilIdle(t, "a")...), f.s.getUntilIdle(t, "b")...), f.sent)
				wantSameElements(t, f.s.getAll(t, "all"), f.sent)
				for _, n := range h.nodes {
					n.Sweep() // removes the copies left by cancelled relocations
				}
				advanceTime(time.Second)
				h.wantEmptyAndEqual(t)
			})
		})
	}
}

// wantEmptyAndEqual checks that the replicas of each group agree, and have no message left.
func (h *testCluster) wantEmptyAndEqual(t *testing.T) {
	t.Helper()
	for _, g := range h.nodes[0].View().Groups() {
		st := h.nodes[0].state(t, g.ID)
		for _, id := range st.Queues() {
			if n := st.Queue(id).Count(); n > 0 {
				t.Errorf("queue %d of group %d has %d messages left", id, g.ID, n)
			}
		}
		for _, n := range h.nodes[1:] {
			if n.state(t, g.ID).Digest() != st.Digest() {
				t.Errorf("%s has a different state of group %d", n.id, g.ID)
			}
		}
	}
}
