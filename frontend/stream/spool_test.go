package stream_test

import (
	"fmt"
	"strings"
	"testing"

	"warren/frontend/stream/wire"
	"warren/node"
)

func TestStalledSubscribersDoNotStarveOthers(t *testing.T) {
	small := func(c *node.Config) { c.Tuning.Limits.DeliveryMemoryBytes = 200_000 }
	onCluster(t, 1, small, func(b broker) {
		const chunks = 20
		body := strings.Repeat("x", 100<<10)
		publisher, subscribers := b.connect(1).produce(""), []*client{b.connect(1), b.connect(1), b.connect(1)}
		for _, c := range subscribers {
			c.call(wire.OK, fromFirst(1000))
		}
		for id := range uint64(chunks) {
			publisher.publish(id, body)
		}
		for _, c := range subscribers { // each reads while the later ones are stalled
			for offset := range chunks {
				c.expectChunk(fmt.Sprint(offset, ": ", body))
			}
		}
	})
}
