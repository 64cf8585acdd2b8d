package outbox

import (
	"testing"
	"time"

	"warren/broker/peer/peertest"
	"warren/fsm/queue"
	"warren/internal/pipeline"
	"warren/internal/simtime"
	"warren/mq"
)

func TestBatchesInFlightDependOnLoadAndLatency(t *testing.T) {
	for _, c := range []struct {
		group     mq.GroupID
		latencies []time.Duration
		want      int
	}{
		{1, []time.Duration{fastResultLatency / 2}, fastBatchesInFlight},
		{1, []time.Duration{0, fastResultLatency}, baseBatchesInFlight},
		{1, []time.Duration{pipeline.Slow, 2 * pipeline.Slow}, pipeline.DepthMax},
		{1, []time.Duration{pipeline.Slow, 0, pipeline.Slow}, baseBatchesInFlight},
		{mq.LocalGroup(1), []time.Duration{0}, baseBatchesInFlight},
		{mq.LocalGroup(1), []time.Duration{pipeline.Slow}, baseBatchesInFlight},
	} {
		simtime.Test(t, func(t *testing.T) {
			lane := &peertest.Counting{}
			b := New(c.group, Origin{1, 1}, lane)
			b.Lead("node", 1)
			sendMessage := func() {
				m := &Message{Queues: []mq.QueueID{1}, Content: mq.NewContent("", "q", nil, 0)}
				if err := b.Enqueue(t.Context(), m, Waiter{}); err != nil {
					t.Fatal(err)
				}
				b.Flush()
			}
			for i, latency := range c.latencies {
				sendMessage()
				time.Sleep(latency)
				b.Result(uint64(i+1), queue.Applied, nil)
			}
			lane.Sent = 0
			for range 2 * pipeline.DepthMax {
				sendMessage()
			}
			if lane.Sent != c.want {
				t.Errorf("group %d with latencies %v: %d batches in flight, want %d", c.group, c.latencies, lane.Sent, c.want)
			}
		})
	}
}
