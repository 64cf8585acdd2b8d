package mqtt

import (
	"context"

	"warren/mq"
	core "warren/mq/mqtt"
)

// checkResume returns the error with which openSubscriber would refuse the client, and changes nothing. It runs before
// the takeover, which must follow the validation of a CONNECT (MQTT 5.0 §3.1.4).
func (c *connection) checkResume(ctx context.Context) error {
	stored, err := c.queues().Load(ctx)
	if err != nil {
		return err
	}
	var queues []string
	if stored.HasQueue || len(stored.Subscriptions) > 0 {
		queues = append(queues, core.SessionQueue(c.clientID))
	}
	if stored.HasImported {
		queues = append(queues, core.ImportedQueue(c.clientID))
	}
	for _, s := range stored.Subscriptions {
		err := c.queues().CheckReceive(ctx, s.Filter)
		if c.refusesResume(err) {
			return err
		}
		if err == nil && core.IsShared(s.Filter) {
			queues = append(queues, core.SharedQueue(s.Filter))
		}
	}
	for _, name := range queues {
		if err := c.queues().CheckQueue(ctx, name); err != nil {
			return err
		}
	}
	return c.checkConsumers(ctx, len(queues))
}

// checkConsumers applies the limits of frontend.Channel.Consume to a number of new consumers.
func (c *connection) checkConsumers(ctx context.Context, count int) error {
	if limit := c.conn.Config.ConsumerMax; limit > 0 && count > limit {
		return mq.Errorf(mq.ResourceError, "the session needs %d consumers, but consumer_max_per_channel is %d", count, limit)
	}
	return c.conn.AdmitConsumers(ctx, count)
}

// refusesResume reports whether a result of Queues.CheckReceive refuses the connection. That loses no message, so it
// is the default. With Config.KeepUnauthorized, the messages of a forbidden subscription are dropped instead.
func (c *connection) refusesResume(err error) bool {
	return err != nil && !(c.config.KeepUnauthorized && hasCode(err, mq.AccessRefused))
}

// openSubscriber resumes the subscriptions of a persistent session. It changes no metadata, unless the session
// was imported or a shared queue was deleted.
func (c *connection) openSubscriber(ctx context.Context) error {
	c.subscriber.window = newWindow(min(c.config.Prefetch, int(c.receiveMaximum)), c.persistent)
	if !c.persistent {
		return nil
	}
	c.subscriber.isResumed = c.mqttSession.Present()
	c.pauseDeliveries()
	stored, err := c.loadSubscriptions(ctx)
	if err != nil {
		return err
	}
	if stored.HasQueue {
		if err := c.consumeOwnQueue(ctx); err != nil {
			return err
		}
	}
	if stored.HasImported {
		if err := c.consume(ctx, &consumer{kind: importedQueue}, core.ImportedQueue(c.clientID)); err != nil {
			return err
		}
	}
	for filter, s := range c.subscriber.subscriptions.byFilter.All() {
		if core.IsShared(filter) && !s.forbidden {
			if err := c.joinShared(ctx, filter); err != nil {
				return err
			}
		}
	}
	c.resumeDeliveries()
	return nil
}

// loadSubscriptions reads the session's subscriptions, and checks them against the permissions of this user, who
// may not have made them. The previous connection may have added some since checkResume.
func (c *connection) loadSubscriptions(ctx context.Context) (core.Stored, error) {
	stored, err := c.queues().Load(ctx)
	if err != nil {
		return stored, err
	}
	for _, s := range stored.Subscriptions {
		err := c.queues().CheckReceive(ctx, s.Filter)
		if c.refusesResume(err) {
			return stored, err
		}
		if err != nil {
			c.reportRefusal(err, "CONNECT")
		}
		c.subscriber.subscriptions.put(&subscription{Subscription: s, forbidden: err != nil, isKeyOnly: stored.KeyOnly[s.Filter]})
	}
	if !stored.HasImported {
		return stored, nil
	}
	if err := c.mqttSession.Edit(ctx, c.queues().Adopt); err != nil {
		return stored, err
	}
	return c.queues().Load(ctx)
}
