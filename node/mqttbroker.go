package node

import (
	"context"

	"warren/broker"
	"warren/broker/session"
	"warren/frontend"
	"warren/frontend/mqtt"
	core "warren/mq/mqtt"
)

// mqttBroker adapts the broker to package frontend/mqtt.
type mqttBroker struct{ broker *broker.Broker }

// Connect implements mqtt.Broker for a session that clientBroker has opened.
func (b mqttBroker) Connect(ctx context.Context, s frontend.Session, c core.Connect) (mqtt.Session, error) {
	connected, err := b.broker.ConnectMQTT(ctx, s.(*session.Session), c)
	if err != nil {
		return nil, err
	}
	return connected, nil
}

// OpenQueues implements mqtt.Broker.
func (mqttBroker) OpenQueues(s frontend.Session, clientID, exchange string, keys core.KeyFormat) mqtt.Queues {
	return s.(*session.Session).OpenQueues(clientID, exchange, keys)
}
