package cluster

import (
	"context"
	"errors"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"warren/cluster/await"
	"warren/cluster/identity"
	"warren/cluster/rpc"
	"warren/cluster/transport"
)

// priorLeases determines when a restarted node may vote again.
//
// A leader's lease may depend on responses from the node's previous process. The node does not know which
// leaders received them, so it would have to withhold its votes until the last such lease has expired
// (transport.VotePromise), even after a restart of all nodes, when no lease exists.
//
// To avoid that wait, the node asks each peer, as soon as their lane is up, to invalidate those responses
// (Transport.InvalidateAcks). The node may vote once every peer that may have received a response has
// confirmed, or else once the leases have expired. A leader that loses its lease this way regains it with the
// next heartbeat.
type priorLeases struct {
	identity   *identity.Identity
	ackedPeers *ackedPeers
	heartbeat  time.Duration
	caller     rpc.Caller
	log        *slog.Logger

	mu              sync.Mutex
	confirmed       map[string]bool // the nodes that have confirmed the invalidation
	lastConfirmedAt time.Time
}

// remainingLeaseTime returns how long a lease that depends on a previous process can still last.
func (l *priorLeases) remainingLeaseTime() time.Duration {
	return time.Until(l.identity.LockedAt.Add(transport.FractionOf(l.heartbeat, transport.PromiseFraction)))
}

// requestInvalidation asks a node to invalidate the responses of this node's previous processes, and reports
// whether it has confirmed.
func (l *priorLeases) requestInvalidation(ctx context.Context, id string) bool {
	if l.remainingLeaseTime() <= 0 {
		return false
	}
	ctx, cancel := context.WithTimeout(ctx, smallCallTimeout)
	defer cancel()
	if _, err := invalidateAcksCall.Send(ctx, rpc.To(l.caller, id), struct{}{}); err != nil {
		if !errors.Is(err, context.Canceled) {
			l.log.Info("a peer did not release this node's previous leases; voting is delayed after the start", "peer", id, "err", err)
		}
		return false
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	l.confirmed[id], l.lastConfirmedAt = true, time.Now()
	return true
}

// confirmedBy returns the time of the latest confirmation, and whether all of ids have confirmed.
func (l *priorLeases) confirmedBy(ids []string) (last time.Time, allConfirmed bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.lastConfirmedAt, !slices.ContainsFunc(ids, func(id string) bool { return !l.confirmed[id] })
}

// awaitExpiry waits until all prior leases have expired, and then drops their nodes from ackedPeers.
func (l *priorLeases) awaitExpiry(ctx context.Context) {
	if !await.For(ctx, l.remainingLeaseTime()) {
		return
	}
	if err := l.ackedPeers.expirePrior(); err != nil {
		l.log.Warn("failed to update the list of acknowledged peers; voting may be delayed after the next start", "err", err)
	}
}

// releasedSince returns the time from which no lease in a group depends on a previous process of this node,
// or false if that is unknown. The peers in l.ackedPeers must have confirmed the invalidation. The group's
// voters and the cluster's members must have confirmed too, because l.ackedPeers is outdated in a
// data directory that was restored from a copy.
//
// A leader acts shortly after it has checked its lease. The result therefore includes the usual margin
// between the end of a lease and the end of the vote promises.
func (l *priorLeases) releasedSince(voters []string) (since time.Time, ok bool) {
	if !l.ackedPeers.priorKnown {
		return since, false
	}
	self := l.identity.Get()
	ids := slices.Concat(l.ackedPeers.priorPeers, voters, slices.Collect(maps.Keys(self.Members)))
	last, ok := l.confirmedBy(slices.DeleteFunc(ids, func(id string) bool { return id == self.ID }))
	return last.Add(transport.FractionOf(l.heartbeat, transport.PromiseFraction-transport.LeaseFraction)), ok
}

func (t *groupTable) onInvalidateAcks(_ context.Context, from string, _ struct{}) (struct{}, error) {
	for _, tr := range t.allTransports() {
		tr.InvalidateAcks(from)
	}
	return struct{}{}, nil
}
