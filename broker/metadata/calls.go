package metadata

import (
	"context"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/fields"
	"warren/internal/remote"
)

// The requests to the metadata leader.
var (
	// proposeCall commits the output of meta.AppendOps.
	proposeCall = remote.New(peer.KindPropose, fields.Raw, (*committed).layout)
	// CallReadIndex returns an index that has every acknowledged change.
	CallReadIndex = remote.New(peer.KindReadIndex, fields.Nothing, fields.Uint[uint64])
	// leaseCall also grants a lease on the View.
	leaseCall = remote.New(peer.KindReadIndex.Variant(1), fields.Nothing, (*leaseGrant).layout)
	// visibleCall responds once every live node has applied an index.
	visibleCall = remote.New(peer.KindReadIndex.Variant(2), fields.Uint[uint64], fields.Uint[uint64])
	// committedCall returns an index that has every committed change.
	committedCall = remote.New(peer.KindReadIndex.Variant(3), fields.Nothing, fields.Uint[uint64])
)

type committed struct {
	index   uint64
	results []meta.Result
}

func (r *committed) layout(c *fields.Codec) {
	c.Uint(&r.index)
	meta.ResultsLayout(&r.results, c)
}

type leaseGrant struct{ index, termMs uint64 }

func (r *leaseGrant) layout(c *fields.Codec) { c.Uint(&r.index, &r.termMs) }

// Register adds the handlers of the metadata leader.
func (m *Replica) Register(t *peer.Handlers) {
	t.Add(proposeCall, m.propose)
	t.Add(CallReadIndex, m.withLease(m.serveReadIndex))
	t.Add(leaseCall, m.withLease(m.serveLease))
	t.Add(visibleCall, m.withLease(m.serveVisible))
	t.Add(committedCall, m.withLease(m.serveCommitted))
}

// withLease returns a handler that needs Raft's lease. That guarantees that no other node leads, so every acknowledged
// change is applied here.
func (m *Replica) withLease[R any](serve func(*visibility, peer.Request, R)) func(peer.Request, R) {
	return func(req peer.Request, request R) {
		switch _, v := m.leaderState(); {
		case v == nil:
			req.NotLeader()
		case !m.log.Lease():
			req.TryAgain()
		default:
			serve(v, req, request)
		}
	}
}

func (m *Replica) serveReadIndex(_ *visibility, req peer.Request, _ struct{}) {
	req.OK(CallReadIndex, m.View().Index())
}

func (m *Replica) serveLease(v *visibility, req peer.Request, _ struct{}) {
	index, duration := v.grantLease(req.From, m.View)
	req.OK(leaseCall, leaseGrant{index: index, termMs: uint64(duration.Milliseconds())})
}

func (m *Replica) serveVisible(v *visibility, req peer.Request, index uint64) {
	if index > m.View().Index() { // the caller applied it before the leader
		req.TryAgain()
		return
	}

	v.whenVisible(index, func(visible bool) {
		if visible {
			req.OK(visibleCall, index)
		} else {
			req.TryAgain()
		}
	})
}

// serveCommitted responds once this node has applied all that is committed. A follower may apply an entry before the
// leader does, but never one that the leader has not committed.
func (m *Replica) serveCommitted(_ *visibility, req peer.Request, _ struct{}) {
	commitIndex := m.log.CommitIndex()
	go func() {
		ctx, cancel := context.WithTimeout(context.Background(), peer.ChangeWait)
		defer cancel()
		if m.log.WaitApplied(ctx, commitIndex) != nil {
			req.TryAgain()
			return
		}
		req.OK(committedCall, m.View().Index())
	}()
}
