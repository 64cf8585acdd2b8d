package queues

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"warren/broker"
	"warren/broker/brokertest"
	"warren/internal/budget"
	"warren/internal/costtest"
	"warren/mq"
)

// withSmallStreamReads runs a test on nodes with the smallest memory budget, and passes it the first node's
// account for stream reads.
func withSmallStreamReads(t *testing.T, test func(*testing.T, *brokertest.StreamCluster, *budget.Account)) {
	brokertest.WithTunedStreamCluster(t, func(_ int, o *broker.Options) { o.Budget = budget.New(0) }, func(t *testing.T, h *brokertest.StreamCluster) {
		test(t, h, h.Nodes[0].Streams.Account)
	})
}

func TestStalledStreamReadersDoNotStarveOthers(t *testing.T) {
	withSmallStreamReads(t, func(t *testing.T, h *brokertest.StreamCluster, account *budget.Account) {
		const chunks, chunkBytes = 5, 200 << 10
		for i := range uint64(chunks) {
			h.AppendMessages(2*i, 2, chunkBytes/2)
		}
		before := costtest.LiveHeapBytes()
		for range 100 {
			h.Consume(0, 1, brokertest.OffsetFirst)
		}
		_, _, healthyInbox := h.Consume(0, 2*chunks, brokertest.OffsetFirst)
		time.Sleep(time.Second)
		if got := len(healthyInbox.All()); got != 2*chunks {
			t.Errorf("the healthy consumer has %d of %d messages", got, 2*chunks)
		}
		if used := account.Used(); used > account.Limit()+2*chunkBytes {
			t.Errorf("the readers reserve %d bytes, and the limit is %d", used, account.Limit())
		}
		if heapGrowth := costtest.LiveHeapBytes() - before - 100*chunkBytes/2; heapGrowth > 8<<20 {
			t.Errorf("the readers retain %d KiB in addition to their deliveries, want at most 8 MiB", heapGrowth>>10)
		}
		time.Sleep(5 * time.Second)
		if used := account.Used(); used != 0 {
			t.Errorf("idle readers reserve %d bytes, want 0", used)
		}
	})
}

func TestChunksLargerThanBudgetAreDelivered(t *testing.T) {
	withSmallStreamReads(t, func(t *testing.T, h *brokertest.StreamCluster, account *budget.Account) {
		h.AppendMessages(0, 1, 1)
		h.AppendMessages(1, 1, int(account.Limit())+1)
		h.AppendMessages(2, 1, 1)
		var all []*brokertest.Inbox
		for range 4 {
			s, id, in := h.Consume(0, 3, brokertest.OffsetFirst)
			time.Sleep(time.Millisecond)
			s.Drained(id, 2, 1<<30)
			all = append(all, in)
		}
		for _, in := range all {
			brokertest.WantDeliveredOffsets(t, in, 0, 1, 2)
		}
	})
}

func TestCursorWaitsForBudget(t *testing.T) {
	withSmallStreamReads(t, func(t *testing.T, h *brokertest.StreamCluster, account *budget.Account) {
		h.AppendMessages(0, 1, 1)
		c := h.OpenCursor(0, mq.StreamStart{Kind: mq.StartFirst})
		account.Add(account.Limit())
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		if _, err := c.Next(ctx); err == nil {
			t.Fatal("Next succeeded although the memory account is full")
		}
		account.Release(account.Limit())
		if next, err := c.Next(t.Context()); err != nil || next.Header().First != 0 {
			t.Fatalf("Next after the release: %v", err)
		}
		c.Close()
		if account.Used() != 0 {
			t.Errorf("a closed cursor reserves %d bytes, want 0", account.Used())
		}
	})
}

func TestReaderKeepsChunkDuringShortWait(t *testing.T) {
	withSmallStreamReads(t, func(t *testing.T, h *brokertest.StreamCluster, account *budget.Account) {
		h.AppendMessages(0, 2, int(account.Limit()))
		h.Consume(0, 1, brokertest.OffsetFirst)
		synctest.Wait()
		_, _, second := h.Consume(0, 1, brokertest.OffsetFirst)
		time.Sleep(5 * time.Millisecond)
		if got := len(second.All()); got != 0 {
			t.Errorf("the first reader lost its chunk within 5 ms: the second has %d messages", got)
		}
		time.Sleep(time.Second)
		brokertest.WantDeliveredOffsets(t, second, 0)
	})
}

func TestReaderEvictionByAckDelay(t *testing.T) {
	const messages, messageBytes = 50, 4 << 10 // one chunk, which a reader may keep for about 4 ms
	for _, c := range []struct {
		name    string
		delay   time.Duration // before each ack
		acks    int
		evicted bool
	}{
		{"responsive", 2 * time.Millisecond, 15, false},
		{"slow", 2 * time.Millisecond, 25, true},
		{"stalled", 5 * time.Millisecond, 1, true},
	} {
		t.Run(c.name, func(t *testing.T) {
			withSmallStreamReads(t, func(t *testing.T, h *brokertest.StreamCluster, account *budget.Account) {
				h.AppendMessages(0, messages, messageBytes)
				s, _, first := h.Consume(0, 1, brokertest.OffsetFirst)
				synctest.Wait()
				account.Add(account.Limit() - 1) // the second reader needs the buffer of the first
				_, _, second := h.Consume(0, 1, brokertest.OffsetFirst)
				for i := 0; i < c.acks && len(second.All()) == 0; i++ {
					<-time.After(c.delay)
					s.MustSettle(t, mq.Ack, first.All()[i])
					synctest.Wait()
				}
				if evicted := len(second.All()) > 0; evicted != c.evicted {
					t.Errorf("evicted = %v after %d messages, want %v", evicted, len(first.All()), c.evicted)
				}
			})
		})
	}
}
