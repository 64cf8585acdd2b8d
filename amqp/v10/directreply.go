package v10

import (
	"context"

	"warren/amqp/v10/address"
	"warren/amqp/v10/wire"
	"warren/mq"
	"warren/mq/amqp10/codec"
)

// volatileQueueCapability asks for a dynamic source of direct replies. Its address is that of a queue whose name
// any protocol can publish to. A reply for which the link has no credit is dropped.
const volatileQueueCapability = "rabbitmq:volatile-queue"

// waitingRepliesBytesMax limits the direct replies that wait for a closed session window. Later ones are dropped.
const waitingRepliesBytesMax = 8 << 20

// consumeReplies starts a consumer of direct replies. It edits source for the answer.
func (k *consumerLink) consumeReplies(source *wire.Source) error {
	switch {
	case !k.presettled:
		return wire.Errorf(wire.InvalidField, "a link from a %s needs snd-settle-mode 'settled'", volatileQueueCapability)
	case source.ExpiryPolicy != "link-detach" || source.Timeout != 0 || source.Durable != 0:
		return wire.Errorf(wire.InvalidField, "a %s needs expiry-policy 'link-detach', no timeout and no durability", volatileQueueCapability)
	case hasPairs(source.Filter):
		return wire.Errorf(wire.NotImplemented, "a %s supports no filter", volatileQueueCapability)
	}
	k.directReplies = true
	err := k.start(func() (id mq.ConsumerID, err error) {
		id, k.node.Queue, err = k.session.channel.ConsumeReplies(k.name, k)
		return id, err
	})
	if err != nil {
		return err
	}
	k.node.Address = address.OfQueue(k.node.Queue)
	source.Capabilities = codec.ValueOf(codec.AppendArray(nil, codec.Symbol, volatileQueueCapability))
	if err = k.conn.callBroker(k.checkReplyAccess); err != nil {
		k.release()
	}
	return err
}

// checkReplyAccess returns an error unless the user may read the link's volatile queue. Such a queue stores
// nothing, so purging it only checks that permission.
func (k *consumerLink) checkReplyAccess(ctx context.Context) error {
	_, err := k.conn.broker.Change(ctx, mq.QueuePurge{Name: k.node.Queue})
	return err
}

func hasPairs(m codec.Value) bool {
	for range m.Pairs() {
		return true
	}
	return false
}
