package federation

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/format"
)

// historyType is the type of exchange that replays its latest messages to each new binding.
const historyType = "x-recent-history"

// exchangeLink copies the messages of an upstream exchange that match the bindings of a local exchange.
type exchangeLink struct{ link }

func newExchangeLink(x *meta.Exchange, u upstream) *exchangeLink {
	u.maxHops = max(u.maxHops, 1)
	return &exchangeLink{newLink(bridge.ExchangeFederation, "exchange", x.VHost, x.Name, u.exchange, u)}
}

func (l *exchangeLink) describe() bridge.Link {
	d := l.link.describe()
	if d.Run = l.run; l.allowsCleanup() && l.configErr == nil {
		d.Remove = l.remove
	}
	return d
}

// errStaleMasks ends a connection after a binding was removed while the link holds messages with masked BCC
// keys. The upstream masks the words of those keys that the link's bindings do not need. The remaining
// bindings may need other words, so the link reconnects and fetches the messages again.
var errStaleMasks = errors.New("waiting messages were masked for a removed binding")

func (l *exchangeLink) run(ctx context.Context, h bridge.Host) error {
	for {
		// After errStaleMasks, reconnect at once: the host's reconnect delay would also delay new bindings.
		if err := l.forward(ctx, h); !errors.Is(err, errStaleMasks) {
			return err
		}
	}
}

// forward connects, and forwards messages until it fails.
func (l *exchangeLink) forward(ctx context.Context, h bridge.Host) error {
	ends, err := l.connect(ctx, h)
	if err != nil {
		return err
	}
	defer ends.Close()
	bs := &bindings{
		source: l.remoteName, maxHops: l.maxHops, bindingsLost: make(chan struct{}),
		from: format.Site{Cluster: ends.Source.ClusterName(), VHost: ends.SourceURI.VHost()},
		to:   format.Site{Cluster: h.ClusterName(), VHost: l.id.VHost},
	}
	cfg := l.pumpConfig()
	if cfg.Queue, err = l.queueName(bs.to.Cluster, bs.from.VHost); err != nil {
		return err
	}
	if err := l.prepareSource(ctx, h, ends.Source, cfg.Queue); err != nil {
		return fmt.Errorf("prepare the upstream exchange and queue: %w", err)
	}
	bs.queue, cfg.Buffer = cfg.Queue, true
	if err := l.replaceRelay(ctx, h, ends, bs); err != nil {
		return fmt.Errorf("bind at the upstream: %w", err)
	}
	cfg.Transform = l.transform(ends.SourceURI.String(), ends.Source.Extended(), bs)
	return l.pumpAndWatch(ctx, h, ends, cfg, func(ctx context.Context) error { return l.followBindings(ctx, h, ends, bs) })
}

// localExchange returns the local exchange, and a channel that is closed when it may have changed.
func (l *exchangeLink) localExchange(h bridge.Host) (*meta.Exchange, <-chan struct{}, error) {
	v, changed := h.View()
	if x := v.Exchange(l.id.VHost, l.id.Name); x != nil {
		return x, changed, nil
	}
	return nil, nil, meta.NoExchange(l.id.VHost, l.id.Name)
}

// prepareSource declares the link's queue and the upstream exchange if they are missing. An existing queue
// keeps its arguments, because replacing it would lose its messages.
func (l *exchangeLink) prepareSource(ctx context.Context, h bridge.Host, c *client.Conn, queue string) error {
	x, _, err := l.localExchange(h)
	if err != nil {
		return err
	}
	if _, err := pump.EnsureQueue(ctx, c, queue, l.queueArguments()); err != nil {
		return err
	}
	found, err := exists(ctx, c, passiveExchange(l.remoteName))
	if !found && err == nil {
		args, _ := meta.CutGiven(x.Args)
		_, err = pump.Change(ctx, c, mq.ExchangeDeclare{Name: l.remoteName, Type: x.Type, Durable: x.Durable, AutoDelete: x.AutoDelete, Args: args})
	}
	return err
}

// replaceRelay builds a new relay exchange with all bindings, and then deletes the former relay.
//
// An interruption at any point loses no message, because a relay is deleted only right after the other relay
// has been given all bindings. A message that passes both relays enters the queue once.
func (l *exchangeLink) replaceRelay(ctx context.Context, h bridge.Host, ends *pump.Ends, bs *bindings) error {
	queue := bs.queue
	if err := lockUpstreamQueue(ctx, ends.Source, queue); err != nil {
		return err
	}
	// A successful Save proves that this node still hosts the link, and that its View has every binding that
	// an earlier run has sent.
	if err := h.Save(ctx, nil); err != nil {
		return err
	}
	hasA, errA := exists(ctx, ends.Source, passiveExchange(suffixA.relayName(queue)))
	hasB, errB := exists(ctx, ends.Source, passiveExchange(suffixB.relayName(queue)))
	hasSentinel, errS := declareSentinel(ctx, ends.Source, queue, l.remoteName) // declared first, so that it detects the loss of any binding below
	if err := cmp.Or(errA, errB, errS); err != nil {
		return err
	}
	bs.hasSentinel = hasSentinel
	next := suffixB
	if hasA && hasB { // an earlier replacement was interrupted, so either relay may be incomplete
		if err := l.switchToRelay(ctx, h, ends.Source, suffixA, bs); err != nil {
			return err
		}
	} else if hasB {
		next = suffixA
	}
	if err := l.declareRelay(ctx, h, ends, next.relayName(queue), bs.to); err != nil {
		return err
	}
	if err := l.switchToRelay(ctx, h, ends.Source, next, bs); err != nil {
		return err
	}
	_, err := pump.Change(ctx, ends.Source, mq.QueueDelete{Name: lockName(queue)})
	return err
}

// switchToRelay gives an existing relay all bindings, and then deletes the other relay.
//
// A history exchange replays its messages to each new binding, so the link's queue is bound last. RabbitMQ
// closes the connection if the replayed messages reach no queue, so the lock queue is bound first to absorb
// them.
func (l *exchangeLink) switchToRelay(ctx context.Context, h bridge.Host, c *client.Conn, to relaySuffix, bs *bindings) error {
	x, _, err := l.localExchange(h)
	if err != nil {
		return err
	}
	bs.relay, bs.label = to.relayName(bs.queue), to.relayName(l.id.VHost+":"+l.id.Name)
	bs.localExchange, bs.sentByID = nil, map[string]*sentBinding{}
	var ops []mq.Op
	if !c.Extended() {
		ops = append(ops, mq.QueueBind{Queue: lockName(bs.queue), Exchange: bs.relay})
	}
	ops = append(ops, bs.update(x)...)
	return l.applyBindingOps(ctx, c, bs, append(ops, mq.QueueBind{Queue: bs.queue, Exchange: bs.relay}, mq.ExchangeDelete{Name: to.other().relayName(bs.queue)}))
}

// applyBindingOps applies operations in order, and stops at the first refusal.
func (l *exchangeLink) applyBindingOps(ctx context.Context, c *client.Conn, bs *bindings, ops []mq.Op) error {
	if !l.bindNoWait {
		_, err := pump.Change(ctx, c, ops...)
		return err
	}
	ch, err := c.Channel(ctx)
	if err != nil {
		return err
	}
	for _, op := range append(ops, passiveExchange(bs.relay)) { // the final passive declare is synchronous, so it waits for the others
		if err := ch.ChangeNoWait(ctx, op); err != nil {
			return err
		}
	}
	return ch.Close(ctx)
}

// sendBindings sends the changes of the local bindings to the upstream. The returned channel is closed when
// there may be more changes.
func (l *exchangeLink) sendBindings(ctx context.Context, h bridge.Host, ends *pump.Ends, bs *bindings) (<-chan struct{}, error) {
	x, changed, err := l.localExchange(h)
	if err != nil {
		return nil, err
	}
	switch ops := bs.update(x); {
	case len(ops) == 0:
	case bs.sawMaskedBCC.Load() && slices.ContainsFunc(ops, isUnbind) && isBlocked(h):
		err = errStaleMasks
	case x.Type == historyType && !ends.Source.Extended(): // the upstream's type is unknown, but probably the same
		err = l.replaceRelay(ctx, h, ends, bs)
	default:
		// Check first that the upstream exchange has not been recreated. If a recreated exchange got only the
		// new bindings, the upstream would mask BCC keys that queued messages need in order to match the lost
		// bindings.
		if bs.hasSentinel {
			err = l.checkExchanges(ctx, ends.Source, bs)
		}
		if err == nil {
			err = l.applyBindingOps(ctx, ends.Source, bs, ops)
		}
	}
	return changed, err
}

func isUnbind(op mq.Op) bool {
	_, is := op.(mq.ExchangeUnbind)
	return is
}

// isBlocked reports whether the link holds messages that its destination does not accept.
func isBlocked(h bridge.Host) (blocked bool) {
	h.Report(func(p *bridge.Progress) { blocked = p.Blocked != "" && p.Pending > 0 })
	return blocked
}

// followBindings sends each change of the local bindings to the upstream, until an error occurs.
func (l *exchangeLink) followBindings(ctx context.Context, h bridge.Host, ends *pump.Ends, bs *bindings) error {
	requests := controlConn{host: h, primary: ends}
	defer requests.close()
	period := checkInterval
	if !bs.hasSentinel {
		period = rebindInterval
	}
	for check := time.After(period); h.ClusterName() == bs.to.Cluster; {
		changed, err := l.sendBindings(ctx, h, requests.chooseEnds(ctx), bs)
		if err != nil {
			return fmt.Errorf("bind at the upstream: %w", err)
		}
		select {
		case <-changed:
		case <-bs.bindingsLost:
			return errors.New("the upstream has lost the link's bindings")
		case <-check:
			if err := l.checkExchanges(ctx, requests.chooseEnds(ctx).Source, bs); err != nil {
				return fmt.Errorf("check the upstream's exchanges: %w", err)
			}
			check = time.After(period)
		case <-ctx.Done():
			return ctx.Err()
		}
	}
	return errors.New("the cluster was renamed")
}
