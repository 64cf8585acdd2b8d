package session

import (
	"context"
	"maps"
	"slices"
	"sync"
	"time"

	"warren/broker/metadata"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/elapsed"
	"warren/mq"
)

const (
	// keyLeaseTerm is how long clients may hold keys after their node last reached the metadata leader. The margin
	// is for closing their connections.
	keyLeaseTerm          = peer.DeadAfter - 2*time.Second
	keyLeaseRenewInterval = 500 * time.Millisecond
)

var errKeysLost = mq.Errorf(mq.ConnectionForced, "this node has lost contact with the cluster, so other consumers may get the keys of this connection's messages: stop processing them, and reconnect").WithCause(mq.KeysLost)

// keyLease closes the connections that hold messages of keyed queues before the cluster can end this node's
// incarnation, which gives their keys to other consumers. A node that was frozen or suspended closes them when it
// continues.
type keyLease struct {
	peers    *peer.Peers
	view     func() *meta.View
	isClosed func() bool

	mu        sync.Mutex
	consumers map[*consumer]struct{} // those of keyed queues; nil unless renew is running
}

func (l *keyLease) add(c *consumer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.consumers == nil {
		l.consumers = map[*consumer]struct{}{}
		go l.renew() // ends with the last consumer
	}
	l.consumers[c] = struct{}{}
}

func (l *keyLease) remove(c *consumer) {
	l.mu.Lock()
	defer l.mu.Unlock()
	delete(l.consumers, c)
}

func (l *keyLease) renew() {
	end := elapsed.Now().Add(keyLeaseTerm)
	expiry := elapsed.AfterFunc(end, l.closeHolders)
	for {
		<-time.After(keyLeaseRenewInterval)
		if l.stopIfUnused() {
			expiry.Stop()
			return
		}
		sentAt := elapsed.Now()
		if l.reachesLeader() {
			end = sentAt.Add(keyLeaseTerm)
		}
		if !expiry.Extend(end) {
			expiry = elapsed.AfterFunc(end, l.closeHolders) // it fires again for as long as the lease is expired
		}
	}
}

func (l *keyLease) reachesLeader() bool {
	ctx, cancel := context.WithTimeout(context.Background(), keyLeaseTerm/4)
	defer cancel()
	_, err := metadata.CallReadIndex.Send(ctx, l.peers.ToMetadata(), struct{}{})
	return err == nil
}

func (l *keyLease) stopIfUnused() bool {
	closed := l.isClosed()
	l.mu.Lock()
	defer l.mu.Unlock()
	if closed || len(l.consumers) == 0 {
		l.consumers = nil
	}
	return l.consumers == nil
}

func (l *keyLease) closeHolders() {
	if len(l.view().Nodes()) == 1 {
		return
	}
	l.mu.Lock()
	consumers := slices.Collect(maps.Keys(l.consumers))
	l.mu.Unlock()
	for _, c := range consumers {
		c.mu.Lock()
		held := c.unacked.Len()
		c.mu.Unlock()
		if held > 0 {
			c.leaderUnreachable.Store(true) // the close must not wait for a leader
			c.session.interrupt(errKeysLost)
		}
	}
}
