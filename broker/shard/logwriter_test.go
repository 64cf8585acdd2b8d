package shard

import (
	"bytes"
	"math/rand/v2"
	"testing"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/mq"
)

// logGenerator generates a random group log with every kind of part and operation, including meaningless ones,
// and batches that are duplicated, late or from an ended incarnation. It applies each entry to compute the
// state expected of replicas.
type logGenerator struct {
	t       *testing.T
	rng     *rand.Rand
	index   uint64
	term    uint64
	nowMs   int64
	state   *queue.State
	bodies  map[bodyKey]body
	origins map[uint32]*queue.Origin
	entries []peer.LogEntry
}

type bodyKey struct {
	queue mq.QueueID
	seq   mq.Seq
}

type body struct {
	flags, priority uint8
	expiryMs        int64
	content         string
}

func newLogGenerator(t *testing.T, seed uint64) *logGenerator {
	return &logGenerator{
		t: t, rng: rand.New(rand.NewPCG(seed, 1)), term: 1, nowMs: 1, state: queue.New(),
		bodies: map[bodyKey]body{}, origins: map[uint32]*queue.Origin{},
	}
}

func (w *logGenerator) oneIn(n int) bool { return w.rng.IntN(n) == 0 }

func (w *logGenerator) randomQueue() mq.QueueID { return mq.QueueID(1 + w.rng.IntN(4)) }

// randomSeq returns a random seq, usually one that is in the queue.
func (w *logGenerator) randomSeq(id mq.QueueID) mq.Seq {
	q := w.state.Queue(id)
	if q == nil || q.Count() == 0 || w.oneIn(10) {
		return mq.Seq(w.rng.IntN(4000))
	}
	first, _ := q.Next(0)
	if w.oneIn(2) {
		return first
	}
	return first + mq.Seq(w.rng.Uint64N(uint64(q.Last()-first)+2))
}

// nextEntry generates one entry. It sometimes skips indexes, as Raft's own entries do.
func (w *logGenerator) nextEntry() peer.LogEntry {
	w.index++
	if w.oneIn(50) {
		w.index += uint64(w.rng.IntN(1500))
		w.term++
	}
	w.nowMs += int64(w.rng.IntN(3))
	decisionTerm := w.term
	if w.oneIn(20) {
		decisionTerm-- // a stale term makes its decisions void
	}
	b := queue.AppendEntry(nil, decisionTerm, w.nowMs)
	for range 1 + w.rng.IntN(3) {
		b = w.appendRandomPart(b)
	}
	if w.oneIn(60) {
		b = queue.AppendDelete(b, w.randomQueue()) // must be last; see proposer.Part.Last
	}
	e := peer.LogEntry{Index: w.index, Term: w.term, Data: b}
	w.apply(e)
	w.entries = append(w.entries, e)
	return e
}

func (w *logGenerator) appendRandomPart(b []byte) []byte {
	q := w.randomQueue()
	first := w.randomSeq(q)
	last := first + mq.Seq(w.rng.IntN(1+w.rng.IntN(40)))
	switch w.rng.IntN(16) {
	case 0:
		return queue.AppendRemove(b, q, first, last, mq.Purged)
	case 1:
		return queue.AppendReserve(b, q, first)
	case 2:
		if w.oneIn(5) {
			return queue.AppendPurgeReady(b, q, last, []mq.Seq{first, w.randomSeq(q)}, 7)
		}
		return queue.AppendReserve(b, q, last)
	case 3, 4:
		return queue.AppendReturn(b, q, w.randomReturns(q, first, last))
	case 5, 6:
		return queue.AppendReturnDelayed(b, q, w.randomReturns(q, first, last))
	case 7, 8:
		return queue.AppendBatch(b, w.randomOrigin(), w.randomOps(), w.randomRefusals()...)
	default:
		return queue.AppendBatch(b, w.randomOrigin(), w.randomOps())
	}
}

func (w *logGenerator) randomReturns(q mq.QueueID, first, last mq.Seq) (out []queue.Returned) {
	for seq := max(first, 1); seq <= last; seq += mq.Seq(1 + w.rng.IntN(5)) {
		failed := uint32(w.rng.IntN(4))
		out = append(out, queue.Returned{Queue: q, Seq: seq, Failed: failed, Acquired: failed + uint32(1+w.rng.IntN(2)), DueMs: int64(w.rng.IntN(3)) * w.nowMs})
	}
	return out
}

func (w *logGenerator) randomRefusals() (out []queue.Refusal) {
	for message := range uint32(12) {
		for position := range uint32(3) {
			if w.oneIn(4) {
				out = append(out, queue.Refusal{Message: message, Queue: position, Result: queue.Full + queue.EnqueueResult(w.rng.IntN(3))})
			}
		}
	}
	return out
}

// randomOrigin usually returns the next batch of a random node, and sometimes a duplicate, a premature batch
// or one from an ended incarnation.
func (w *logGenerator) randomOrigin() queue.Origin {
	node := uint32(1 + w.rng.IntN(3))
	o := w.origins[node]
	if o == nil {
		o = &queue.Origin{Node: node, Incarnation: 5}
		w.origins[node] = o
	}
	switch w.rng.IntN(40) {
	case 0:
		return queue.Origin{Node: node, Incarnation: o.Incarnation, Seq: w.rng.Uint64N(o.Seq + 3)}
	case 1:
		return queue.Origin{Node: node, Incarnation: o.Incarnation - 1, Seq: 1}
	case 2:
		o.Incarnation, o.Seq = o.Incarnation+1, 0
	}
	o.Seq++
	return *o
}

func (w *logGenerator) randomOps() (ops []byte) {
	for range w.rng.IntN(10) {
		q := w.randomQueue()
		if w.oneIn(3) {
			first := w.randomSeq(q)
			ops = queue.AppendSettle(ops, q, first, first+mq.Seq(w.rng.IntN(1+w.rng.IntN(30))))
			continue
		}
		queues := []mq.QueueID{q}
		for id := q + 1; id <= 4; id++ {
			if w.oneIn(4) {
				queues = append(queues, id)
			}
		}
		flags, priority, expiry := uint8(w.rng.IntN(2)), uint8(w.rng.IntN(3)), int64(w.rng.IntN(2))*w.nowMs
		content := w.randomContent()
		if !w.oneIn(5) {
			ops = queue.AppendEnqueue(ops, queues, flags, priority, expiry, content)
			continue
		}
		windows := []queue.Window{{ID: uint64(w.rng.IntN(3)), Keys: uint32(w.rng.IntN(6)), ExpiresMs: int64(w.rng.IntN(2)) * (w.nowMs + 30), Key: queue.Key{byte(w.rng.IntN(20))}}}
		ops = queue.AppendEnqueueOnce(ops, w.nowMs, windows, queues, flags, priority, expiry, content)
	}
	return ops
}

func (w *logGenerator) randomContent() []byte {
	n := w.rng.IntN(300)
	if w.oneIn(100) {
		n = 40 << 10 // too large to be copied
	}
	return append(mq.NewContent("x", "key", []byte{0, 0}, n), bytes.Repeat([]byte{byte(w.rng.IntN(256))}, n)...)
}

func (w *logGenerator) apply(e peer.LogEntry) {
	var fx queue.Effects
	if err := w.state.Apply(e.Term, e.Data, &fx); err != nil {
		w.t.Fatalf("entry %d: %v", e.Index, err)
	}
	for _, m := range fx.Enqueued {
		w.bodies[bodyKey{m.Queue, m.Seq}] = body{m.Flags, m.Priority, m.ExpiryMs, string(m.Content)}
	}
	for _, r := range fx.Settled {
		for seq := r.First; seq <= r.Last; seq++ {
			delete(w.bodies, bodyKey{r.Queue, seq})
		}
	}
}
