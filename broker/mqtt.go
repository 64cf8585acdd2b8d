package broker

import (
	"context"

	"warren/broker/session"
	"warren/mq/mqtt"
)

// MQTTSession joins the broker's state of one MQTT connection.
type MQTTSession struct {
	mqtt.Session
	connection *session.Session
}

// ConnectMQTT gives a connection the session of an MQTT client id.
func (b *Broker) ConnectMQTT(ctx context.Context, s *session.Session, c mqtt.Connect) (*MQTTSession, error) {
	client, err := b.MQTTSessions.Connect(ctx, s.Access(), s.User(), c)
	if err != nil {
		return nil, err
	}
	return &MQTTSession{Session: client, connection: s}, nil
}
