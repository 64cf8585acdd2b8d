package scenarios

import (
	"fmt"
	"strings"
	"testing"
	"time"

	"warren/frontend/mqtt/wire"
	"warren/node/settings"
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
	}, func(cfg *settings.Config) { cfg.Tuning.Limits.DeliveryMemoryBytes = 64 << 10 })
}

// withSpooledBurst runs a test on a transient subscriber that has been sent ten times the node's memory for deliveries.
func withSpooledBurst(t *testing.T, test func(reader *mqttClient, sent []string)) {
	simulateMQTT(t, 1, func(f *mqttFixture) {
		publisher, reader := f.connect(1), f.connect(1, with(wire.ReceiveMaximum, 1)).subscribe("t", 1)
		var sent []string
		for i := range 160 {
			p := message("t", fmt.Sprint(i, strings.Repeat("x", 4<<10)), 1)
			publisher.publish(p)
			sent = append(sent, describe(p))
		}
		test(reader, sent)
	}, func(cfg *settings.Config) {
		cfg.Tuning.Limits.DeliveryMemoryBytes = 64 << 10
		cfg.MQTT.QueuedBytesMax = 16 << 10
	})
}

func TestSlowTransientSubscriberGetsWholeBurst(t *testing.T) {
	withSpooledBurst(t, func(reader *mqttClient, sent []string) {
		for _, want := range sent {
			reader.answer(reader.expect(want))
			<-time.After(50 * time.Millisecond)
		}
		reader.expectNothing()
	})
}

func TestSpooledSubscriberIsDisconnectedWhenItStalls(t *testing.T) {
	withSpooledBurst(t, func(reader *mqttClient, sent []string) {
		reader.expect(sent[0])
		<-time.After(10 * time.Second)
		reader.expectDisconnect(wire.QuotaExceeded)
	})
}
