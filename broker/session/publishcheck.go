package session

import (
	"context"
	"errors"

	"warren/broker/route"
	"warren/broker/topology/permit"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// mqttPropertiesBytesMax bounds the stored properties of an MQTT message. Unlike a body, they must fit in one frame
// between nodes, and no frame of the protocol bounds them.
const mqttPropertiesBytesMax = 1 << 20

// checkExchange checks with permit.Exchange that the session may publish to an exchange. If the exchange is
// not found, it catches up with the metadata leader and checks again. It returns the View that it used last.
func (s *Session) checkExchange(ctx context.Context, v *meta.View, exchange string) (*meta.View, error) {
	err := permit.Exchange(s.topology.Access(), v, exchange)
	if err == nil {
		return v, nil
	}
	if refusal := (*mq.Error)(nil); !errors.As(err, &refusal) || refusal.Code != mq.NotFound {
		return nil, err
	}
	if err := s.home.meta.ReadIndex(ctx); err != nil {
		return nil, err
	}
	v = s.home.meta.View()
	return v, permit.Exchange(s.topology.Access(), v, exchange)
}

// checkPublish checks the form and size of a message that has passed checkExchange, and applies
// permit.Message.
func (s *Session) checkPublish(v *meta.View, p *mq.Publish, keyChecked bool) (format.SenderKeys, error) {
	if p.Fault != nil {
		return format.SenderKeys{}, p.Fault
	}
	if p.MQTT && format.PropertiesBytes(p.Content) > mqttPropertiesBytesMax {
		return format.SenderKeys{}, mq.Errorf(mq.PreconditionFailed, "the properties of the message take more than %d bytes; put the data into its payload", mqttPropertiesBytesMax)
	}
	if err := route.CheckSchedule(v, p.Content, nil); err != nil {
		return format.SenderKeys{}, err
	}
	if p.Direct() {
		return permit.Direct(s.topology.Access(), v, p.Content, keyChecked)
	}
	return permit.Message(s.topology.Access(), v, p.Content, keyChecked)
}

// Check returns the error that Publish would return now, for a message that is deferred until a transaction
// commits.
func (s *Session) Check(ctx context.Context, p *mq.Publish) error {
	v, err := s.checkExchange(ctx, s.home.meta.View(), string(exchangeOf(p)))
	if err == nil {
		_, err = s.checkPublish(v, p, false)
	}
	return err
}
