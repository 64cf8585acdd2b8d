package scenarios

import (
	"testing"
	"time"

	"warren/frontend/stream/wire"
	"warren/internal/costtest"
	"warren/mq"
	"warren/mq/chunk"
)

// Subscriptions that kept their buffers of 256 KiB would retain 16 MiB. Without them, the heap grows by about 1 MiB.
func TestStalledSubscriptionsFreeTheirBuffers(t *testing.T) {
	const subscriptions, chunks = 64, 4
	simulateStreams(t, 1, func(f *streamFixture) {
		c := f.connect(1)
		must(c.Call(&wire.Create{Stream: "s"}))
		must(c.Call(&wire.DeclarePublisher{Stream: "s"}))
		for range chunks {
			must(0, c.Send(&wire.Publish{Entries: []mq.StreamEntry{{Entry: chunk.AppendEntry(nil, make([]byte, 70<<10))}}}))
			must(c.Next())
		}
		for id := range uint8(subscriptions) {
			must(c.Call(&wire.Subscribe{Subscription: id, Stream: "s", Offset: wire.OffsetSpec{Type: wire.OffsetFirst}}))
		}
		baseline, nextOffsets := costtest.LiveHeapBytes(), [subscriptions]uint64{}
		checkStalledMemory := func(cause string) {
			<-time.After(10 * time.Second)
			if growth := costtest.LiveHeapBytes() - baseline; growth > 4<<20 {
				t.Errorf("subscriptions stalled for lack of %s retain %d KiB, want at most 4 MiB", cause, growth>>10)
			}
		}
		for _, credit := range []uint16{1, chunks - 1} {
			for id := range uint8(subscriptions) {
				must(0, c.Send(&wire.Credit{Subscription: id, Credit: credit}))
			}
			checkStalledMemory("socket buffer space")
			for range subscriptions * credit {
				d := must(c.Next()).(*wire.Deliver)
				f.checkEqual("offset", d.First(), nextOffsets[d.Subscription])
				nextOffsets[d.Subscription]++
			}
			checkStalledMemory("credit")
		}
	})
}
