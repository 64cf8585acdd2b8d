package federation

import (
	"context"
	"errors"
	"time"

	"warren/amqp/client"
	"warren/bridge/pump"
	"warren/mq"
)

// AMQP does not notify clients when an exchange is deleted together with its bindings. To detect that, a link
// declares an auto-delete exchange, the sentinel, and binds it with the sentinel as source and the upstream
// exchange as destination. No message passes through the sentinel, and the broker deletes it when the
// upstream exchange is deleted. The link checks the sentinel every checkInterval. A link that is not
// permitted to bind the sentinel instead sends all of its bindings again every rebindInterval.
const (
	checkInterval  = 5 * time.Second
	rebindInterval = 30 * time.Second
)

func sentinelName(queue string) string { return queue + " S" }

// declareSentinel declares and binds the sentinel. It returns false if the user may not write to the exchange.
func declareSentinel(ctx context.Context, c *client.Conn, queue, exchange string) (bool, error) {
	name := sentinelName(queue)
	_, err := pump.Change(ctx, c,
		mq.ExchangeDeclare{Name: name, Type: "fanout", Durable: true, AutoDelete: true, Internal: true, Args: mq.Table{internalPurpose}},
		mq.ExchangeBind{Source: name, Destination: exchange})
	if pump.HasCode(err, mq.AccessRefused) {
		return false, nil
	}
	return err == nil, err
}

// checkExchanges fails if the relay or the sentinel is gone. If the link has no sentinel, it also sends all
// bindings again.
func (l *exchangeLink) checkExchanges(ctx context.Context, c *client.Conn, bs *bindings) error {
	if !bs.hasSentinel {
		return l.applyBindingOps(ctx, c, bs, append(bs.rebindOps(), passiveExchange(bs.relay)))
	}
	_, err := pump.Change(ctx, c, passiveExchange(bs.relay), passiveExchange(sentinelName(bs.queue)))
	if pump.IsAbsent(err) {
		return errors.New("the upstream exchange or the link's relay was deleted")
	}
	return err
}
