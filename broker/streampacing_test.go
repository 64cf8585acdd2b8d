package broker

import (
	"context"
	"sync"
	"testing"
	"time"

	"warren/broker/stream/streamclient"
	"warren/fsm/stream"
	"warren/mq"
)

// pacedBytes is the message size in these tests. Each message is one chunk, and takes two full reads.
const pacedBytes = 512 << 10

// simulateContention makes a node limit its readers of old data to the minimum rate.
func (h *streamCluster) simulateContention(node int) {
	pacer := streamclient.NewPacer(func() bool { return true })
	pacer.Charge(0)
	<-time.After(time.Second)
	h.nodes[node].Streams.Pacer = pacer
}

func TestOldDataIsPacedUnderContention(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		const messages = 8
		h.appendMessages(0, messages, pacedBytes)
		h.simulateContention(1)
		began := time.Now()
		wantOffsets(t, h.openCursor(1, fromFirst), 0, messages)
		if took, want := time.Since(began), messages*pacedBytes*time.Second/streamclient.RateMin; took < want/2 || took > 2*want {
			t.Errorf("the read took %v, want about %v", took, want)
		}
	})
}

func TestLaggingReaderNotPaced(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 4, pacedBytes)
		h.simulateContention(1)
		c := h.openCursor(1, fromFirst)
		wantOffsets(t, c, 0, 3)
		h.appendMessages(4, 6, pacedBytes)
		wantOffsets(t, h.openCursor(1, mq.StreamStart{Kind: mq.StartOffset, Offset: 9}), 9, 10) // waits until the replica has the messages
		began := time.Now()
		wantOffsets(t, c, 3, 8)
		if time.Since(began) > 0 {
			t.Errorf("a reader that had fallen behind waited %v", time.Since(began))
		}
	})
}

// Under a maximum age, data expire as fast as they were once written, even if the stream no longer grows.
func TestRetentionDoesNotOvertakePacedReader(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		const messages = 12
		for _, n := range h.nodes {
			n.stopRetention(mq.FirstStreamGroup) // retention would restore the declared segment size
		}
		h.applyCommand(stream.Configure(stream.Config{SegmentBytes: 100, FilterBytes: 16}))
		for i := range uint64(messages) {
			h.appendMessages(i, 1, pacedBytes)
		}
		h.applyCommand(stream.Trim(1))
		h.simulateContention(1)
		c := h.openCursor(1, fromFirst)
		var retention sync.WaitGroup
		defer retention.Wait()
		retention.Go(func() {
			for first := uint64(2); first < messages; first++ {
				<-time.After(pacedBytes * time.Second / streamclient.RateMin * 2 / 3)
				h.applyCommand(stream.Trim(first))
			}
		})
		wantOffsets(t, c, 1, messages)
	})
}

func TestNewestChunkIsNotPaced(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 1, 4*pacedBytes)
		wantOffsets(t, h.openCursor(1, fromFirst), 0, 1) // waits until the replica has the message
		h.simulateContention(1)
		c, began := h.openCursor(1, fromFirst), time.Now()
		wantOffsets(t, c, 0, 1)
		if time.Since(began) > 0 {
			t.Errorf("a reader of the newest message waited %v", time.Since(began))
		}
	})
}

// A reader that is cancelled while it is throttled has been charged for its read, but does not wait for the
// resulting delay. That charge must not stall other readers.
func TestCancelledReadersDoNotStallOthers(t *testing.T) {
	withStreamCluster(t, func(t *testing.T, h *streamCluster) {
		h.appendMessages(0, 2, pacedBytes)
		wantOffsets(t, h.openCursor(1, fromFirst), 0, 2) // waits until the replica has the messages
		h.simulateContention(1)
		for range 600 {
			c := h.openCursor(1, fromFirst)
			ctx, cancel := context.WithTimeout(t.Context(), time.Millisecond)
			_, _ = c.Next(ctx)
			cancel()
			c.Close()
		}
		began := time.Now()
		wantOffsets(t, h.openCursor(1, fromFirst), 0, 2)
		if time.Since(began) > 3*time.Second {
			t.Errorf("the only reader waited %v", time.Since(began))
		}
	})
}
