package stomp_test

import (
	"strconv"
	"strings"
	"testing"
	"time"

	"warren/node/settings"
)

func TestStalledSubscribersDoNotStarveOthers(t *testing.T) {
	limitDeliveryMemory := func(c *settings.Config) { c.Tuning.Limits.DeliveryMemoryBytes = 200_000 }
	withNode(t, limitDeliveryMemory, func(t *testing.T, tc testCluster) {
		const messages = 40
		body := func(i int) string { return strconv.Itoa(i) + strings.Repeat(" ", 50_000) }
		subscribers := []*client{tc.connect(), tc.connect(), tc.connect()}
		for _, c := range subscribers {
			c.sendWithReceipt("SUBSCRIBE", "", "destination:/topic/news")
		}
		publisher := tc.connect()
		for i := range messages {
			publisher.sendWithReceipt("SEND", body(i), "destination:/topic/news")
		}
		<-time.After(time.Second)
		for _, c := range subscribers { // each subscriber reads while the remaining ones are still stalled
			for i := range messages {
				c.expectMessage(body(i))
			}
		}
	})
}
