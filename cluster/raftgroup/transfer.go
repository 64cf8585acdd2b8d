package raftgroup

import (
	"context"
	"errors"
	"sync"
	"time"

	"github.com/hashicorp/raft"
)

const (
	// transferOnCloseMax is how long Close tries to transfer leadership.
	transferOnCloseMax = 2 * time.Second
	// transferRetryMin is the minimum time between two offers to one peer in a term.
	transferRetryMin = 10 * time.Second
)

// TransferTo transfers leadership to a voter. It makes one offer per peer and term. A damaged replica may
// repeat the offer after transferRetryMin, if the peer is accepting entries.
func (g *Group) TransferTo(ctx context.Context, id string) error { return g.transfer(ctx, id, false) }

// StepDownTo is like TransferTo, for a caller that retries. Even a healthy replica may repeat the
// offer after transferRetryMin, if the peer is accepting entries.
func (g *Group) StepDownTo(ctx context.Context, id string) error { return g.transfer(ctx, id, true) }

// transfer is the only caller of Raft's leadership transfer, so that transferLog sees every offer.
func (g *Group) transfer(ctx context.Context, id string, mustStepDown bool) error {
	r := g.raft.Load()
	if r == nil {
		return ErrClosed
	}
	term, leads := r.leaderTerm()
	if !leads {
		return raft.ErrNotLeader
	}
	_, isReplicating := r.transport.Progress(id, term)
	if !g.transfers.tryOffer(term, id, isReplicating && (mustStepDown || g.Damaged() != nil)) {
		return ErrTransferTried
	}
	r.transport.SkipDelay() // Raft rejects proposals until id has caught up
	err := r.awaitFuture(ctx, func() raft.Future {
		return r.LeadershipTransferToServer(raft.ServerID(id), raft.ServerAddress(id))
	}, nil)
	if errors.Is(err, raft.ErrLeadershipTransferInProgress) { // a transfer to another peer is in progress, so id got no offer
		g.transfers.forget(term, id)
	}
	return err
}

// transferBeforeClose offers leadership to the most advanced voter that accepts entries.
func (g *Group) transferBeforeClose(ctx context.Context) {
	r := g.raft.Load()
	term, leads := r.leaderTerm()
	if !leads {
		return
	}
	successor, bestMatch := "", uint64(0)
	for _, id := range r.voters() {
		if match, accepts := r.transport.Progress(id, term); accepts && match >= bestMatch {
			successor, bestMatch = id, match
		}
	}
	if successor == "" {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, transferOnCloseMax)
	defer cancel()
	if err := g.StepDownTo(ctx, successor); err != nil {
		g.log.Info("leadership transfer failed before shutdown", "to", successor, "err", err)
	}
}

// transferLog remembers the peers that were offered leadership in the current term.
//
// Each offer puts a request into a channel of capacity one, which Raft's replication goroutine for that peer
// reads between two RPCs. While an RPC hangs, the request of a failed offer stays there, and a second offer
// blocks without a timeout. The leader then refuses every proposal, and two goroutines leak if the term ends
// (hashicorp/raft #696). An offer is therefore repeated only if the peer is accepting entries and
// transferRetryMin has passed since the previous offer.
type transferLog struct {
	mu        sync.Mutex
	term      uint64
	offeredAt map[string]time.Time
}

// tryOffer reports whether peer may get an offer in term, and records the offer.
func (t *transferLog) tryOffer(term uint64, peer string, mayRepeat bool) bool {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.term != term || t.offeredAt == nil {
		t.term, t.offeredAt = term, make(map[string]time.Time)
	}
	last, tried := t.offeredAt[peer]
	if tried && !(mayRepeat && time.Since(last) >= transferRetryMin) {
		return false
	}
	t.offeredAt[peer] = time.Now()
	return true
}

// forget removes the record of an offer that was not made.
func (t *transferLog) forget(term uint64, peer string) {
	t.mu.Lock()
	defer t.mu.Unlock()
	if t.term == term {
		delete(t.offeredAt, peer)
	}
}
