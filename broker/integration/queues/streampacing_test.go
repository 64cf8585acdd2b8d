package queues

import (
	"context"
	"sync"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/broker/stream/streamclient"
	"warren/fsm/stream"
	"warren/mq"
)

// pacedBytes is the message size in these tests. Each message is one chunk, and takes two full reads.
const pacedBytes = 512 << 10

// simulateContention makes a node limit its readers of old data to the minimum rate.
func simulateContention(h *brokertest.StreamCluster, node int) {
	pacer := streamclient.NewPacer(func() bool { return true })
	pacer.Charge(0)
	<-time.After(time.Second)
	h.Nodes[node].Streams.Pacer = pacer
}

func TestOldDataIsPacedUnderContention(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		const messages = 8
		h.AppendMessages(0, messages, pacedBytes)
		simulateContention(h, 1)
		began := time.Now()
		wantOffsets(t, h.OpenCursor(1, fromFirst), 0, messages)
		if took, want := time.Since(began), messages*pacedBytes*time.Second/streamclient.RateMin; took < want/2 || took > 2*want {
			t.Errorf("the read took %v, want about %v", took, want)
		}
	})
}

func TestLaggingReaderNotPaced(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 4, pacedBytes)
		simulateContention(h, 1)
		c := h.OpenCursor(1, fromFirst)
		wantOffsets(t, c, 0, 3)
		h.AppendMessages(4, 6, pacedBytes)
		wantOffsets(t, h.OpenCursor(1, mq.StreamStart{Kind: mq.StartOffset, Offset: 9}), 9, 10) // waits until the replica has the messages
		began := time.Now()
		wantOffsets(t, c, 3, 8)
		if time.Since(began) > 0 {
			t.Errorf("a reader that had fallen behind waited %v", time.Since(began))
		}
	})
}

// Under a maximum age, data expire as fast as they were once written, even if the stream no longer grows.
func TestRetentionDoesNotOvertakePacedReader(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		const messages = 12
		for _, n := range h.Nodes {
			n.Parts().StopRetention(mq.FirstStreamGroup) // retention would restore the declared segment size
		}
		h.ApplyCommand(stream.Configure(stream.Config{SegmentBytes: 100, FilterBytes: 16}))
		for i := range uint64(messages) {
			h.AppendMessages(i, 1, pacedBytes)
		}
		h.ApplyCommand(stream.Trim(1))
		simulateContention(h, 1)
		c := h.OpenCursor(1, fromFirst)
		var retention sync.WaitGroup
		defer retention.Wait()
		retention.Go(func() {
			for first := uint64(2); first < messages; first++ {
				<-time.After(pacedBytes * time.Second / streamclient.RateMin * 2 / 3)
				h.ApplyCommand(stream.Trim(first))
			}
		})
		wantOffsets(t, c, 1, messages)
	})
}

func TestNewestChunkIsNotPaced(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 1, 4*pacedBytes)
		wantOffsets(t, h.OpenCursor(1, fromFirst), 0, 1) // waits until the replica has the message
		simulateContention(h, 1)
		c, began := h.OpenCursor(1, fromFirst), time.Now()
		wantOffsets(t, c, 0, 1)
		if time.Since(began) > 0 {
			t.Errorf("a reader of the newest message waited %v", time.Since(began))
		}
	})
}

// A reader that is cancelled while it is throttled has been charged for its read, but does not wait for the
// resulting delay. That charge must not stall other readers.
func TestCancelledReadersDoNotStallOthers(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.AppendMessages(0, 2, pacedBytes)
		wantOffsets(t, h.OpenCursor(1, fromFirst), 0, 2) // waits until the replica has the messages
		simulateContention(h, 1)
		for range 600 {
			c := h.OpenCursor(1, fromFirst)
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, _ = c.Next(ctx)
			cancel()
			c.Close()
		}
		began := time.Now()
		wantOffsets(t, h.OpenCursor(1, fromFirst), 0, 2)
		if time.Since(began) > 3*time.Second {
			t.Errorf("the only reader waited %v", time.Since(began))
		}
	})
}
