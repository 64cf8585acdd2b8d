package mqtt

import (
	"warren/frontend/mqtt/wire"
	core "warren/mq/mqtt"
)

// bridgeReceiveMaximum is Mosquitto's default for max_inflight_messages. A bridge cannot state it before 5.0, and
// some versions drop QoS 2 messages beyond it.
const bridgeReceiveMaximum = 20

// setBridgeOptions gives the subscriptions of a bridge the options that it cannot state before 5.0. Without them, its
// own messages would return to its clients, and it would not retain updates.
func setBridgeOptions(p *wire.Subscribe) {
	for i := range p.Subscriptions {
		s := &p.Subscriptions[i]
		s.NoLocal, s.RetainAsPublished = !core.IsShared(s.Filter), true
	}
}
