package replication

import (
	"fmt"
	"testing"
	"time"

	"warren/broker/brokertest"
	"warren/fsm/meta"
	"warren/mq"
)

// Old data has chunks from before stamps existed. A link that reads them again must find the same identities.
func TestChunksOfOldDataHaveNoStamps(t *testing.T) {
	brokertest.WithStreamCluster(t, func(t *testing.T, h *brokertest.StreamCluster) {
		<-time.After(time.Second)
		h.AppendMessages(0, 1, 10)
		h.MustPropose(t, meta.SettingPut{Name: "stamps_since_ms", Value: fmt.Sprint(time.Now().UnixMilli())})
		<-time.After(time.Second)
		h.AppendMessages(1, 1, 10)
		_, _, in := h.Consume(1, 10, mq.Field{Key: mq.StreamOffsetHeader, Value: "first"})
		if got := brokertest.WantDeliveredOffsets(t, in, 0, 1); got[0].Stamp != 0 || got[1].Stamp == 0 {
			t.Errorf("the stamps are %d and %d, want only the second", got[0].Stamp, got[1].Stamp)
		}
	})
}
