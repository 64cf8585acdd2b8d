package shard

import (
	"context"
	"sync"
	"time"

	"warren/fsm/queue"
	"warren/internal/budget"
)

// A large message arrives in parts, which each replica assembles in memory. A publisher sends such a message
// to one group at a time, but a node whose replicas replay their logs could assemble one in every group at
// once. To limit that memory, a follower first reserves the message's size in a node-wide account; the
// reservation is called a turn. A follower never waits for a turn while it holds parts. A turn expires,
// because the remaining parts may never arrive.
const (
	stagingTurnDuration = 2 * time.Second
	// stagingWaitMax bounds the wait for a turn, which delays a new leader and Close.
	stagingWaitMax = 2 * stagingTurnDuration
)

// staging is a replica's memory for incomplete large messages. mu guards it.
type staging struct {
	account      *budget.Account // shared by the node's shards; may be nil
	chargedBytes int64           // bytes charged to the node's memory budget
	endTurn      func()          // nil without a turn
}

// awaitStagingTurnLocked takes a turn if entry begins a large message. If other groups hold too much of the
// account, it releases mu while it waits.
func (s *Replica) awaitStagingTurnLocked(entry []byte) {
	if s.staging.account == nil || s.leader != nil || s.streams != nil || s.staging.chargedBytes > 0 {
		return
	}
	account, bytes := s.staging.account, queue.NewStagingBytes(entry)
	if bytes == 0 {
		return
	}
	if !account.TryReserve(bytes) {
		ctx, cancel := context.WithTimeout(context.Background(), stagingWaitMax)
		defer cancel()
		s.mu.Unlock()
		err := account.Reserve(ctx, bytes)
		s.lockForTerm(s.batchTerm)
		if err != nil {
			return
		}
	}
	release := sync.OnceFunc(func() { account.Release(bytes) })
	timer := time.AfterFunc(stagingTurnDuration, release)
	s.staging.endTurn = func() { timer.Stop(); release() }
}

// countStagedLocked records the total size of the incomplete messages. If it is 0, the replica's turn ends.
func (s *Replica) countStagedLocked(bytes int64) {
	st := &s.staging
	if bytes != st.chargedBytes {
		account := s.budget.Account(budget.RaftLog)
		account.Add(bytes)
		account.Release(st.chargedBytes)
		st.chargedBytes = bytes
	}
	if bytes == 0 && st.endTurn != nil {
		st.endTurn()
		st.endTurn = nil
	}
}
