package integration

import (
	"fmt"
	"strings"
	"testing"

	"warren/frontend/stream/wire"
	"warren/node/settings"
)

func TestStalledSubscribersDoNotStarveOthers(t *testing.T) {
	limitDeliveryMemory := func(c *settings.Config) { c.Tuning.Limits.DeliveryMemoryBytes = 200_000 }
	withCluster(t, 1, limitDeliveryMemory, func(tc testCluster) {
		const chunks = 20
		body := strings.Repeat("x", 100<<10)
		publisher, subscribers := tc.connect(1).createStreamAndPublisher(""), []*client{tc.connect(1), tc.connect(1), tc.connect(1)}
		for _, c := range subscribers {
			c.call(wire.OK, subscribeFromFirst(1000))
		}
		for id := range uint64(chunks) {
			publisher.publish(id, body)
		}
		for _, c := range subscribers { // each subscriber reads while the remaining ones are still stalled
			for offset := range chunks {
				c.expectChunk(fmt.Sprint(offset, ": ", body))
			}
		}
	})
}
