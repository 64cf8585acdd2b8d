package broker

import (
	"context"

	"warren/broker/compacted/retained"
	"warren/broker/session"
	"warren/mq"
	"warren/mq/mqtt"
)

// MQTTSession joins the broker's state of one MQTT connection.
type MQTTSession struct {
	mqtt.Session
	connection *session.Session
	retained   *retained.Store
}

// ConnectMQTT gives a connection the session of an MQTT client id.
func (b *Broker) ConnectMQTT(ctx context.Context, s *session.Session, c mqtt.Connect) (*MQTTSession, error) {
	client, err := b.MQTTSessions.Connect(ctx, s.Access(), s.User(), c)
	if err != nil {
		return nil, err
	}
	if c.Refusable {
		client.Capacity = s.NewCapacityCheck()
	}
	return &MQTTSession{Session: client, connection: s, retained: b.Retained}, nil
}

// OpenSubscriber returns the subscriber of a transient session.
func (s *MQTTSession) OpenSubscriber(spec mqtt.SubscriberSpec) mqtt.Subscriber {
	return s.connection.OpenSubscriber(spec)
}

// ReadRetained returns a page of the vhost's retained messages; see retained.Store.Page.
func (s *MQTTSession) ReadRetained(ctx context.Context, filter, from string, limit int) (page []mq.Content, next string, err error) {
	messages, next, err := s.retained.Page(ctx, s.connection.Access().VHost(), filter, from, limit, true)
	for _, m := range messages {
		page = append(page, m.Content)
	}
	return page, next, err
}
