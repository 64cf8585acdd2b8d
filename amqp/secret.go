package amqp

import (
	"context"
	"errors"

	"warren/amqp/wire"
	"warren/mq"
)

// frameRecheck is the type of an internal frame that makes a channel recheck its consumers. It waits in a
// busy channel's backlog, so it also covers a basic.consume that the previous secret authorized. A client
// cannot send it, because wire.Reader rejects unknown types.
const frameRecheck = 0xFF

// updateSecret handles connection.update-secret. As in RabbitMQ, it responds without waiting until the
// consumers that the new secret does not permit have been cancelled.
func (c *conn) updateSecret(m *wire.ConnectionUpdateSecret) *mq.Error {
	if err := c.Renew(m.NewSecret); err != nil {
		return err
	}
	c.Log.Info("secret updated", "reason", m.Reason)
	c.out.queueMethod(0, &wire.ConnectionUpdateSecretOk{})
	for number := range c.slots {
		c.dispatchFrame(wire.Frame{Type: frameRecheck, Channel: number})
	}
	return nil
}

// recheckConsumers cancels the channel's consumers of queues that the user may no longer read. The
// channel stays open, and the client can still settle their deliveries.
func (s *slot) recheckConsumers() error {
	if s.ch == nil {
		return nil
	}
	consumers := s.conn.out.allConsumers(s.ch)
	if len(consumers) == 0 {
		return nil
	}
	return s.runAsyncNoTimeout(func(ctx context.Context) error {
		for _, k := range consumers {
			if refusal := s.conn.session.CheckConsumer(k.id); refusal != nil {
				if err := s.revokeConsumer(ctx, k, refusal); err != nil {
					return err
				}
			}
		}
		return nil
	})
}

// revokeConsumer cancels a consumer and notifies its client. Deliveries stop even if the queue has no leader.
func (s *slot) revokeConsumer(ctx context.Context, k *consumer, refusal error) error {
	const action = "basic.consume"
	c := s.conn
	e := c.ClientError(refusal, action)
	c.Log.Warn("cancelling consumer after a secret update", "chan", s.number, "tag", k.tag, "err", e.Error(), c.Audit(e, action))
	ctx, cancel := c.WithRequestTimeout(ctx)
	defer cancel()
	pauseErr := c.session.Pause(ctx, k.id)
	c.out.moveParkedToOrphans(k)
	requeueErr := s.requeueOrphans()
	if err := errors.Join(pauseErr, c.session.Cancel(ctx, k.id)); err != nil {
		c.Log.Warn("failed to cancel a consumer after a secret update", "chan", s.number, "err", err)
	}
	k.Cancelled(refusal)
	return requeueErr
}
