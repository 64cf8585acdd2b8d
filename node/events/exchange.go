package events

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"warren/cluster/await"
	"warren/fsm/meta"
)

const pollInterval = 50 * time.Millisecond

func (p *Publisher) vhost() string {
	c := p.Config()
	return cmp.Or(c.EventVHost, c.DefaultVHost)
}

// Prepare creates the exchange and its vhost when a node starts, if events are enabled.
func (p *Publisher) Prepare(ctx context.Context) error {
	if !p.Enabled() {
		return nil
	}
	await.Until(ctx, pollInterval, p.metadataInitialized)
	c, err := p.Broker.Current(ctx)
	if err != nil || p.exchangeExists(c.View()) {
		return err
	}
	if c.View().VHost(p.vhost()) == nil {
		if _, err := p.Broker.Operator().Administer(ctx, meta.VHostPut{Name: p.vhost()}); err != nil {
			return fmt.Errorf("event_exchange.vhost: %w", err)
		}
	}
	results, err := p.Broker.Propose(ctx, p.exchangeDeclareOp())
	if err != nil {
		return err
	}
	return results[0].Error()
}

// Declare creates the exchange if it is missing and this node is the metadata leader. The exchange is missing
// after a reload has enabled events, or after its vhost was recreated. Declare does not recreate a deleted
// vhost.
func (p *Publisher) Declare(ctx context.Context) error {
	if !p.Enabled() || p.exchangeExists(p.Broker.View()) {
		return nil
	}
	return p.Broker.Metadata().Decide(ctx, func(c meta.Current) ([]meta.Op, error) {
		if c.View().VHost(p.vhost()) == nil {
			return nil, fmt.Errorf("the vhost %q does not exist: create it, or change event_exchange.vhost", p.vhost())
		}
		return []meta.Op{p.exchangeDeclareOp()}, nil
	})
}

func (p *Publisher) metadataInitialized() bool { return p.Broker.View().Initialized() }

func (p *Publisher) exchangeExists(v *meta.View) bool {
	return v.Exchange(p.vhost(), meta.EventExchange) != nil
}

// exchangeDeclareOp returns an idempotent operation.
func (p *Publisher) exchangeDeclareOp() meta.ExchangeDeclare {
	return meta.ExchangeDeclare{VHost: p.vhost(), Name: meta.EventExchange, Type: "topic", Durable: true, Internal: true}
}
