package replication

import (
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

// A link reads its unconfirmed messages again after the restart that raises the level, and must find the same identities.
func TestOnlyChunksAfterTheRiseOfTheLevelHaveStamps(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		h.MustPropose(t, meta.SetLevel(meta.LevelRecovery-1))
		<-time.After(time.Second)
		h.AppendMessages(0, 1, 10)
		h.RaiseLevel(t)
		<-time.After(time.Second)
		h.AppendMessages(1, 1, 10)
		_, _, in := h.Consume(1, 10, mq.Field{Key: mq.StreamOffsetHeader, Value: "first"})
		if got := brokertest.WantDeliveredOffsets(t, in, 0, 1); got[0].Stamp != 0 || got[1].Stamp == 0 {
			t.Errorf("the stamps are %d and %d, want only the second", got[0].Stamp, got[1].Stamp)
		}
	})
}
