package topology

import (
	"context"

	"warren/fsm/meta"
	"warren/mq"
)

// LimitBy limits the cluster's queues and exchanges to the numbers that quota returns; 0 means unlimited.
// They are checked before a declaration is proposed, so concurrent declarations can exceed them, as in
// RabbitMQ. LimitBy must be called before the first operation.
func (t *Editor) LimitBy(quota func() (queues, exchanges int)) { t.quota = quota }

// CheckNewQueue checks that the user's permissions and the limits allow a new queue.
func (t *Editor) CheckNewQueue(ctx context.Context, name string) error {
	c, err := t.meta.Leased(ctx)
	if err != nil {
		return err
	}
	if err := t.access.Configure(c, QueueResource, name); err != nil {
		return err
	}
	return t.checkQueueQuota(c.View(), t.access.VHost(), name)
}

// checkQueueQuota rejects a new queue if its vhost or the cluster is at the limit.
func (t *Editor) checkQueueQuota(v *meta.View, vhost, queue string) error {
	if err := checkQueueLimit(v, vhost, queue); err != nil || t.quota == nil {
		return err
	}
	if limit, _ := t.quota(); limit > 0 && v.QueueCount() >= limit {
		return mq.Errorf(mq.PreconditionFailed, "cannot declare queue '%s': queue limit in cluster (%d) is reached", queue, limit).WithCause(mq.QueueLimit)
	}
	return nil
}

// checkExchangeQuota rejects a new exchange if the cluster is at the limit.
func (t *Editor) checkExchangeQuota(v *meta.View, vhost, exchange string) error {
	if t.quota == nil {
		return nil
	}
	if _, limit := t.quota(); limit > 0 && v.ExchangeCount() >= limit {
		return mq.Errorf(mq.PreconditionFailed, "cannot declare exchange '%s' in vhost '%s': exchange limit of %d is reached", exchange, vhost, limit)
	}
	return nil
}
