package federation

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"warren/amqp/client"
	"warren/bridge"
	"warren/bridge/pump"
	"warren/bridge/uri"
	"warren/mq"
)

// remove deletes the link's relays, and its queue if that is empty. It never discards a backlog, because the
// link's definition may be outdated and does not record why the link has ended.
//
// Nothing is deleted if another link uses the same queue. That happens when an upstream has been renamed, or
// replaced by one that has another address of the same cluster.
func (l *exchangeLink) remove(ctx context.Context, h bridge.Host) error {
	if slices.ContainsFunc(l.possibleSuccessors(h), l.sharesAddress) {
		return nil
	}
	c, address, err := h.Dial(ctx, l.uris)
	if err != nil {
		return err
	}
	defer c.Close() // deletes the exclusive queues
	queue, err := l.queueName(h.ClusterName(), address.VHost())
	if err != nil {
		return nil // the name is too long, so the queue was never declared
	}
	// Addresses and cluster names cannot show whether two upstreams are the same cluster. A marker queue can:
	// it is declared here, and looked up through each other upstream.
	marker := queue + " M"
	if err := lockUpstreamQueue(ctx, c, queue); err != nil {
		return err
	}
	if _, err := pump.Change(ctx, c, exclusiveQueue(marker)); err != nil {
		return err
	}
	// A successor link may have started since remove began. Save brings the View up to date, and the lock
	// keeps a later successor from starting before the queue has been deleted.
	if err := h.Save(ctx, nil); err != nil {
		return err
	}
	if l.isCleanupForbidden(h) {
		return nil
	}
	for _, u := range l.possibleSuccessors(h) {
		if shared, err := hasQueue(ctx, h, u, marker); shared || err != nil {
			return err
		}
	}
	_, err = pump.Change(ctx, c,
		mq.ExchangeDelete{Name: suffixA.relayName(queue)}, mq.ExchangeDelete{Name: suffixB.relayName(queue)}, mq.ExchangeDelete{Name: sentinelName(queue)})
	if err != nil {
		return err
	}
	return deleteQueueIfEmpty(ctx, h, c, queue)
}

// remove deletes the auto-delete queue that the link has declared at the upstream, once the local queue is
// gone. The link only polled that queue, so the upstream would never delete it by itself.
func (l *queueLink) remove(ctx context.Context, h bridge.Host) error {
	if v, _ := h.View(); string(h.State()) != l.declaredMarker() || v.Queue(l.id.VHost, l.id.Name) != nil || l.isCleanupForbidden(h) {
		return nil
	}
	c, _, err := h.Dial(ctx, l.uris)
	if err != nil {
		return err
	}
	defer c.Close()
	if autoDelete, _, err := pump.IsAutoDelete(ctx, c, l.declaration()); !autoDelete || err != nil { // a client may have replaced it
		return err
	}
	return deleteQueueIfEmpty(ctx, h, c, l.remoteName)
}

func deleteQueueIfEmpty(ctx context.Context, h bridge.Host, c *client.Conn, queue string) error {
	err := pump.DeleteEmpty(ctx, c, queue)
	if errors.Is(err, pump.ErrNotEmpty) || errors.Is(err, pump.ErrUnconditional) {
		h.Log().Warn("kept the upstream queue of a removed link; drain and delete it", "queue", queue, "reason", err)
		return nil
	}
	return err
}

// isCleanupForbidden reports whether the current settings of the link's upstream forbid the clean-up, either in the
// upstream's own parameter or in any set that contains it.
func (l *link) isCleanupForbidden(h bridge.Host) bool {
	v, _ := h.View()
	s := newSelector(v, upstreamsByVHost(v)[l.id.VHost])
	variants := s.upstreamsNamed(l.name)
	for set := range v.Parameters(SetComponent) {
		if set.VHost == l.id.VHost {
			variants = append(variants, s.upstreamsInSet(set)...)
		}
	}
	return slices.ContainsFunc(variants, func(u upstream) bool { return u.name == l.name && !u.allowsCleanup() })
}

// possibleSuccessors returns the upstreams of the local exchange that name the link's upstream exchange and vhost.
func (l *exchangeLink) possibleSuccessors(h bridge.Host) (others []upstream) {
	v, _ := h.View()
	x := v.Exchange(l.id.VHost, l.id.Name)
	if x == nil {
		return nil
	}
	for _, u := range newSelector(v, upstreamsByVHost(v)[x.VHost]).forPolicy(x.Policy()) {
		if newExchangeLink(x, u).remoteName == l.remoteName && urisOverlap(l.uris, u.uris, uri.URI.VHost) {
			others = append(others, u)
		}
	}
	return others
}

func (l *exchangeLink) sharesAddress(u upstream) bool {
	return urisOverlap(l.uris, u.uris, uri.URI.Address)
}

// urisOverlap reports whether part returns the same value for some URI in a and some URI in b.
func urisOverlap(a, b []uri.URI, part func(uri.URI) string) bool {
	return slices.ContainsFunc(a, func(x uri.URI) bool {
		return slices.ContainsFunc(b, func(y uri.URI) bool { return part(x) == part(y) })
	})
}

// hasQueue reports whether an upstream has a queue, which may be exclusive.
func hasQueue(ctx context.Context, h bridge.Host, u upstream, queue string) (found bool, err error) {
	c, _, err := h.Dial(ctx, u.uris)
	if err == nil {
		defer c.Close()
		found, err = exists(ctx, c, mq.QueueDeclare{Name: queue, Passive: true})
	}
	if err != nil && !pump.HasCode(err, mq.ResourceLocked) {
		return false, fmt.Errorf("cannot check whether the upstream %q uses the same queue: %w", u.name, err)
	}
	return found || err != nil, nil
}
