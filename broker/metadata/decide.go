package metadata

import (
	"context"
	"errors"
	"fmt"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
)

// confirmTimeout is how long a leader without its Raft lease waits for it before a decision.
const confirmTimeout = time.Second

var errDeposed = errors.New("this node is no longer the metadata leader")

// Decide calls decide with current metadata and commits the operations it returns, all of which must succeed.
// It does nothing unless this node is the metadata leader.
//
// Unlike Propose, it never sends the operations to a later leader, which may have decided differently in the
// meantime: a deposed leader considers every other node dead.
func (m *Replica) Decide(ctx context.Context, decide func(meta.Current) ([]meta.Op, error)) error {
	term, _ := m.leaderState()
	if term == 0 {
		return nil
	}
	c, err := m.currentAsLeader(ctx)
	if err != nil {
		return err
	}
	ops, err := decide(c)
	if err != nil || len(ops) == 0 {
		return err
	}
	if currentTerm, _ := m.leaderState(); currentTerm != term {
		return errDeposed
	}
	ctx, cancel := context.WithTimeout(ctx, peer.ChangeWait)
	defer cancel()
	response, err := proposeCall.Send(ctx, m.peers.ToNode(m.peers.Self()), meta.AppendOps(nil, ops...))
	if err != nil {
		return fmt.Errorf("commit the decision of the metadata leader: %w", err)
	}
	results, err := m.awaitResults(ctx, response, len(ops))
	for i := range results {
		err = errors.Join(err, results[i].Error())
	}
	return err
}

// currentAsLeader returns current metadata. It sends no request while the Raft lease holds, so that an idle
// leader sends nothing.
func (m *Replica) currentAsLeader(ctx context.Context) (meta.Current, error) {
	if m.log.Lease() {
		return meta.Certify(m.View()), nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	return m.Current(ctx)
}
