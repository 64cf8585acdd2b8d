package scenarios

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/frontend/mqtt/wire"
	"warren/node"
)

// The messages that wait for the stalled clients exceed the node's memory for deliveries many times.
func TestStalledPersistentSessionsDelayNoOtherAndLoseNothing(t *testing.T) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		publisher, padding := f.connect(1), strings.Repeat("x", 24<<10)
		var want []string
		for i := range 20 {
			p := retained(fmt.Sprintf("t/%02d", i), padding, 1)
			publisher.publish(p)
			want = append(want, describe(p))
		}
		var stalled []*mqttClient
		for i := range 4 {
			stalled = append(stalled, f.resume(1, fmt.Sprint("stalled", i), with(wire.ReceiveMaximum, 1)).subscribe("t/+", 1))
		}
		for i := range 40 {
			p := message("t/live", fmt.Sprint(i, padding), 1)
			publisher.publish(p)
			want = append(want, describe(p))
		}
		<-time.After(10 * time.Second)
		other := f.resume(1, "other").subscribe("other", 1)
		publisher.publish(message("other", "m", 1))
		other.expectOnly("other=m q1")
		for _, c := range stalled {
			c.expectOnly(want...)
		}
	}, func(cfg *node.Config) { cfg.Tuning.Limits.DeliveryMemoryBytes = 64 << 10 })
}
