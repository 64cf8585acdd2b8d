package session

import (
	"context"
	"errors"

	"warren/broker/permit"
	"warren/broker/route"
	"warren/fsm/meta"
	"warren/mq"
)

// admit is permit.Exchange. A "not found" is confirmed with the metadata leader, and the View in
// which the exchange exists is returned.
func (s *Session) admit(ctx context.Context, v *meta.View, exchange string) (*meta.View, error) {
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

// checkPublish checks a message whose exchange is admitted: its form, its size, and permit.Message.
func (s *Session) checkPublish(v *meta.View, p *mq.Publish, keyPassed bool) (route.SenderKeys, error) {
	if p.Fault != nil {
		return route.SenderKeys{}, p.Fault
	}
	if err := s.home.checkSize(p.Content); err != nil {
		return route.SenderKeys{}, err
	}
	return permit.Message(s.topology.Access(), v, p.Content, keyPassed)
}

// Check answers the error that Publish would answer now, for a message that is
// put off until a transaction commits.
func (s *Session) Check(ctx context.Context, p *mq.Publish) error {
	v, err := s.admit(ctx, s.home.meta.View(), string(p.Content.Exchange()))
	if err == nil {
		_, err = s.checkPublish(v, p, false)
	}
	return err
}
