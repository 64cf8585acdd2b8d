package shard

import (
	"context"
	"sync"
	"time"

	"warren/fsm/queue"
	"warren/internal/budget"
)

// A large message arrives in parts, which each replica assembles in memory. Its publisher sends it to one
// group at a time, but replicas that replay their logs would all hold theirs at once. So a follower first
// reserves a turn. It never waits while it holds parts, and a turn expires, because the remaining parts may
// never arrive.
const (
	stagingTurn = 2 * time.Second
	// stagingWaitMax bounds the wait for a turn, which delays a new leader and Close.
	stagingWaitMax = 2 * stagingTurn
)

// staging is a replica's memory for incomplete large messages. mu guards it.
type staging struct {
	turns   *budget.Account // the node's; may be nil
	counted int64           // in the budget
	endTurn func()          // nil without a turn
}

// awaitStagingTurnLocked waits without mu if an entry begins a large message, and other groups hold too many.
func (s *Replica) awaitStagingTurnLocked(entry []byte) {
	if s.staging.turns == nil || s.lead != nil || s.streams != nil || s.staging.counted > 0 {
		return
	}
	turns, bytes := s.staging.turns, queue.NewStagingBytes(entry)
	if bytes == 0 {
		return
	}
	if !turns.TryReserve(bytes) {
		ctx, cancel := context.WithTimeout(context.Background(), stagingWaitMax)
		defer cancel()
		s.mu.Unlock()
		err := turns.Reserve(ctx, bytes)
		s.lockForTerm(s.batchTerm)
		if err != nil {
			return
		}
	}
	release := sync.OnceFunc(func() { turns.Release(bytes) })
	timer := time.AfterFunc(stagingTurn, release)
	s.staging.endTurn = func() { timer.Stop(); release() }
}

// countStagedLocked sets the bytes of the incomplete messages. With none, it ends the replica's turn.
func (s *Replica) countStagedLocked(bytes int64) {
	st := &s.staging
	if bytes != st.counted {
		account := s.budget.Account(budget.RaftLog)
		account.Add(bytes)
		account.Release(st.counted)
		st.counted = bytes
	}
	if bytes == 0 && st.endTurn != nil {
		st.endTurn()
		st.endTurn = nil
	}
}
