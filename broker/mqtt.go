package broker

import (
	"context"

	"warren/broker/session"
	"warren/mq"
	"warren/mq/mqtt"
)

// MQTTSession joins the broker's state of one MQTT connection.
type MQTTSession struct {
	mqtt.Session
	connection *session.Session
}

// ConnectMQTT gives a connection the session of an MQTT client id.
func (b *Broker) ConnectMQTT(ctx context.Context, s *session.Session, c mqtt.Connect) (*MQTTSession, error) {
	return &MQTTSession{connection: s}, mq.Errorf(mq.NotImplemented, "MQTT sessions are not available")
}
