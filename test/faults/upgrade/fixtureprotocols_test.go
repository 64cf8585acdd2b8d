//go:build fixtures

package upgrade

import (
	"slices"

	"warren/test/harness/amqp10"
)

// addAMQP10Message publishes a message whose body and properties have no equivalent in AMQP 0-9-1.
func (f *fixtureBuilder) addAMQP10Message(round string) {
	queue := "amqp10." + round
	f.declareQueue(queue, nil)
	header := amqp10.Append(nil, amqp10.Composite(amqp10.Header, true)) // durable
	bare := amqp10.Append(nil,
		amqp10.Composite(amqp10.Properties, []byte(round), nil, nil, "a subject"),
		amqp10.Described{Code: amqp10.ApplicationProperties, Value: amqp10.Map{"colour", amqp10.Symbol("red")}},
		amqp10.Described{Code: amqp10.Value, Value: amqp10.List{round, int64(3), true}},
	)
	c := dialAMQP10(f.t, f.n)
	link := c.Session(0).AttachSender(amqp10.Composite(amqp10.Target, amqp10.Address("", queue)), amqp10.Unsettled)
	link.Send(false, func(uint32) ([]byte, any) { return slices.Concat(header, bare), nil })
	const stateField = 4
	if state := amqp10.CodeOf(c.await(amqp10.Disposition).Fields[stateField]); state != amqp10.Accepted {
		f.t.Fatalf("the message to %s has the outcome %#x, want accepted", queue, state)
	}
	f.manifest.AMQP10[queue] = bare
}

// addMQTTState leaves a persistent session with a queued message, and a retained message.
func (f *fixtureBuilder) addMQTTState(round string) {
	session := mqttSession{
		ClientID: "session-" + round,
		Queued:   mqttMessage{Topic: "queued/" + round + "/v1.0", Payload: "queued in round " + round},
	}
	subscriber, _ := resumeMQTT(f.t, f.mqttAddress, session.ClientID)
	subscriber.subscribe("queued/" + round + "/+")
	subscriber.disconnect()

	retained := mqttMessage{Topic: "retained/" + round, Payload: "retained in round " + round, Retain: true}
	publisher := connectMQTT(f.t, f.mqttAddress)
	publisher.publish(session.Queued)
	publisher.publish(retained)
	publisher.disconnect()
	f.manifest.Sessions = append(f.manifest.Sessions, session)
	f.manifest.Retained = append(f.manifest.Retained, retained)
}
