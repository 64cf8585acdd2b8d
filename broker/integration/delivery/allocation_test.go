package delivery

import (
	"strings"
	"sync"
	"testing"
	"testing/synctest"

	"warren/broker/brokertest"
	"warren/broker/outbox"
	"warren/fsm/meta"
	"warren/internal/testwait"
	"warren/mq"
	"warren/mq/basic"
)

// countingSink is a Confirmer and Sink that does not allocate.
type countingSink struct {
	held    []mq.Held      // needs no lock: one goroutine delivers at a time
	pending sync.WaitGroup // confirms and deliveries
}

func (c *countingSink) Confirm(uint64, mq.Outcome) { c.pending.Done() }

func (c *countingSink) Deliver(d mq.Delivery) {
	c.held = append(c.held, d.Held())
	if d.Memory != nil { // set if the consumer seems stalled and the delivery is a copy
		d.Memory.Release()
	}
	c.pending.Done()
}

func (c *countingSink) Cancelled(error) {}

const roundMessages, roundBodyBytes = 64, 1024

// newMessageRound returns a function that publishes, confirms, delivers and acks roundMessages messages on a
// single node, including its log and lane.
func newMessageRound(t *testing.T) func() {
	h := brokertest.NewCluster(t, 1, 1)
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	c := &countingSink{held: make([]mq.Held, 0, roundMessages)}
	id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 2 * roundMessages}, c)
	content := append(mq.NewContent("", "q", []byte{0, 0}, roundBodyBytes), make([]byte, roundBodyBytes)...)
	p := mq.Publish{Content: content, ExpirationMs: -1, Persistent: true, Confirm: c}
	round := func() {
		c.pending.Add(2 * roundMessages)
		c.held = c.held[:0]
		for range roundMessages {
			if o, err := s.Publish(t.Context(), &p); err != nil || o != mq.Pending {
				t.Fatalf("publish: %v, %v", o, err)
			}
		}
		s.Flush()
		c.pending.Wait()
		s.Drained(id, roundMessages, roundMessages*len(content))
		if err := s.Settle(t.Context(), mq.Settlement{Held: c.held}); err != nil {
			t.Fatal(err)
		}
		s.Flush()
	}
	for range 20 { // warm up tables and buffers
		round()
	}
	return round
}

func TestAllocationsPerMessage(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		// A round takes about 30, or 34 with the race detector, which makes pools drop items. One allocation for
		// each message would add 64.
		if n := testing.AllocsPerRun(300, newMessageRound(t)); n > 60 {
			t.Errorf("%v allocations for %d messages, want at most 60", n, roundMessages)
		}
	})
}

// A connection reuses its publish buffer if Copied is set.
func TestCopiedPublishBufferNotRetained(t *testing.T) {
	h := brokertest.NewCluster(t, 1, 1)
	s, in := h.Nodes[0].Connect(t), brokertest.NewInbox()
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
	s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, in)
	publishAndReportCopied := func(body string, headers mq.Table) bool {
		properties := basic.Append(nil, basic.Properties{Present: basic.HasHeaders, Headers: headers})
		p := mq.Publish{Content: append(mq.NewContent("", "q", properties, len(body)), body...), ExpirationMs: -1}
		if o, err := s.Publish(t.Context(), &p); err != nil || o != mq.Pending {
			t.Fatalf("publish: %v, %v", o, err)
		}
		if p.Copied {
			clear(p.Content)
		}
		s.Flush()
		return p.Copied
	}
	for i, body := range []string{"small", strings.Repeat("parts", outbox.PartBytes)} {
		if !publishAndReportCopied(body, nil) {
			t.Errorf("Copied = false for a message of %d bytes", len(body))
		}
		testwait.For(t, "the message", func() bool { return len(in.All()) > i })
		if string(in.All()[i].Content.Body()) != body {
			t.Errorf("a message of %d bytes was overwritten", len(body))
		}
	}
	if _, name := mustConsumeReplies(t, s, brokertest.NewInbox()); publishAndReportCopied("reply", mq.Table{{Key: "CC", Value: []any{name}}}) {
		t.Error("Copied = true for a direct reply")
	}
	h.Administer(meta.TracingSet{VHost: "/", On: true})
	if publishAndReportCopied("traced", nil) {
		t.Error("Copied = true for a traced message")
	}
}

func TestHighWaterMarkSharesEntriesWithPublishes(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		const batch, rounds = 200, 30
		h := brokertest.NewCluster(t, 1, 1)
		s := h.Nodes[0].Connect(t)
		s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true})
		c := &countingSink{}
		id := s.MustConsume(t, mq.ConsumeSpec{Queue: "q", NoAck: true}, c)
		content := append(mq.NewContent("", "q", []byte{0, 0}, 100), make([]byte, 100)...)
		before := h.LogLength(h.GroupOf("q"))
		for range rounds {
			c.pending.Add(2 * batch)
			for range batch {
				if _, err := s.Publish(t.Context(), &mq.Publish{Content: content, ExpirationMs: -1, Confirm: c}); err != nil {
					t.Fatal(err)
				}
			}
			s.Flush()
			c.pending.Wait()
			s.Drained(id, batch, batch*len(content))
			synctest.Wait()
		}
		if n := h.LogLength(h.GroupOf("q")) - before; n > rounds+1 { // the extra entry is the first high-water mark
			t.Errorf("%d log entries for %d batches, want at most one more entry than batches", n, rounds)
		}
	})
}
