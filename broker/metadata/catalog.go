package metadata

import (
	"context"
	"errors"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/internal/remote"
	"warren/mq"
)

// Propose commits operations, and returns when every live node, including this one, has applied them. If a
// response is lost they may be applied twice; see ProposeOnce.
func (m *Replica) Propose(ctx context.Context, ops ...meta.Op) ([]meta.Result, error) {
	ctx, cancel := context.WithTimeout(ctx, peer.ChangeWait)
	defer cancel()
	results, err := m.Unlogged.Propose(ctx, ops, func() ([]meta.Result, error) { return m.commit(ctx, ops...) })
	return results, m.peers.ClientError(ctx, mq.MetadataGroup, err)
}

// commit is like Propose, but always uses the log.
func (m *Replica) commit(ctx context.Context, ops ...meta.Op) ([]meta.Result, error) {
	r, err := proposeCall.Send(ctx, m.peers.ToMetadata(), meta.AppendOps(nil, ops...))
	if err != nil {
		return nil, err
	}
	return m.awaitResults(ctx, r, len(ops))
}

// awaitResults checks the leader's response to count operations, and waits until this node has applied them.
func (m *Replica) awaitResults(ctx context.Context, r committed, count int) ([]meta.Result, error) {
	if len(r.results) != count {
		return nil, errors.New("response of the metadata leader: wrong number of results")
	}
	m.advanceVisibleIndex(r.index)
	return r.results, m.peers.ClientError(ctx, mq.MetadataGroup, m.Await(ctx, r.index))
}

// AwaitVisible blocks until every live node has applied the metadata up to index. A client that is told an
// object exists, while another client is still declaring it, must be able to find it on every node. Usually
// no request is needed. It also waits for this node's unlogged changes.
func (m *Replica) AwaitVisible(ctx context.Context, index uint64) error {
	if err := m.Unlogged.AwaitVisible(ctx); err != nil {
		return m.peers.ClientError(ctx, mq.MetadataGroup, err)
	}
	return m.AwaitLoggedVisible(ctx, index)
}

// AwaitLoggedVisible is like AwaitVisible, without the unlogged changes.
func (m *Replica) AwaitLoggedVisible(ctx context.Context, index uint64) error {
	if index <= m.visibleIndex.Load() {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, peer.ChangeWait)
	defer cancel()
	_, err := visibleCall.Send(ctx, m.peers.ToMetadata(), index)
	if err == nil {
		m.advanceVisibleIndex(index)
	}
	return err
}

func (m *Replica) advanceVisibleIndex(index uint64) {
	for seen := m.visibleIndex.Load(); seen < index && !m.visibleIndex.CompareAndSwap(seen, index); {
		seen = m.visibleIndex.Load()
	}
}

// ReadIndex blocks until this node's View contains every change acknowledged to any client before the call.
// Under a lease it returns immediately.
func (m *Replica) ReadIndex(ctx context.Context) error {
	if m.Lease.Check() {
		return nil
	}
	return m.awaitLeaderIndex(ctx, CallReadIndex)
}

// awaitLeaderIndex asks the leader for an index, and waits until this node has applied that.
func (m *Replica) awaitLeaderIndex(ctx context.Context, call remote.Call[struct{}, uint64]) error {
	ctx, cancel := context.WithTimeout(ctx, peer.ChangeWait)
	defer cancel()
	index, err := call.Send(ctx, m.peers.ToMetadata(), struct{}{})
	if err != nil {
		return err
	}
	return m.peers.ClientError(ctx, mq.MetadataGroup, m.Await(ctx, index))
}

// Current returns a View that has every change that was acknowledged before the call. Without a valid lease
// it asks the metadata leader, so it fails while there is no majority. Unlike Leased and Held, it neither
// requests nor renews the lease.
func (m *Replica) Current(ctx context.Context) (meta.Current, error) {
	if err := m.ReadIndex(ctx); err != nil {
		return meta.Current{}, err
	}

	// Logins and deletions also depend on the time. The wait is bounded by the timeout of the clock's poll.
	if err := m.clock.AwaitStep(ctx); err != nil {
		return meta.Current{}, m.peers.ClientError(ctx, mq.MetadataGroup, err)
	}
	return meta.Certify(m.View()), nil
}

// Located returns a View that has every queue in the group that held its messages before the call. Current is not
// enough, because nodes act on a change as soon as it is committed, which is before it is acknowledged: they
// accept messages for a new queue, and drop one that has been relocated. Located writes to the log only during
// a relocation, so it also works on full disks.
func (m *Replica) Located(ctx context.Context) (meta.Current, error) {
	err := m.awaitLeaderIndex(ctx, committedCall)
	if err == nil && m.View().HasPendingRelocation() {
		_, err = m.Propose(ctx) // it is applied after all committed entries
	}
	if err != nil {
		return meta.Current{}, err
	}
	return meta.Certify(m.View()), nil
}

// Note emits an event for a requested change.
func (m *Replica) Note(e mq.Event) { m.onEvent(e) }

// EndDeadIncarnations returns the operations that end the incarnations of terminated nodes. The metadata
// leader calls it about once per second.
func (m *Replica) EndDeadIncarnations() []meta.Op {
	v := m.View()
	var ops []meta.Op
	for _, n := range v.Nodes() {
		s, ok := v.Incarnation(n.ID)
		if ok && n.ID != m.peers.Self() && !slices.Contains(m.peers.Peers(), n.ID) && m.peers.Dead(n.ID) {
			ops = append(ops, meta.IncarnationEnd{Incarnation: s})
		}
	}
	return ops
}

// Delete asynchronously deletes a closed queue that this node leads. done receives whether the queue is gone.
func (m *Replica) Delete(id mq.QueueID, timeout time.Duration, done func(gone bool, err error)) {
	go func() { // bounded by timeout
		ctx, cancel := context.WithTimeout(context.Background(), timeout)
		defer cancel()
		err := m.deleteClosed(ctx, id)
		q := m.View().QueueByID(id)
		if err != nil && q != nil && !m.isStopped() {
			m.slog.Warn("failed to delete a queue", "vhost", q.VHost, "queue", q.Name, "err", err)
		}
		done(err == nil && q == nil, err)
	}()
}

func (m *Replica) deleteClosed(ctx context.Context, id mq.QueueID) error {
	c, err := m.Current(ctx)
	if err != nil {
		return err
	}
	if err := m.AwaitNotified(ctx); err != nil { // the shard must have received the changes too
		return err
	}
	q := c.View().QueueByID(id)
	if q == nil {
		return m.AwaitVisible(ctx, c.View().Index())
	}
	_, err = m.Propose(ctx, meta.QueueDelete{IfID: id})
	return err
}

// Leads reports whether this node leads the metadata group.
func (m *Replica) Leads() bool {
	term, _ := m.leaderState()
	return term != 0
}

// IsGroupGone reports whether g was the in-memory group of an ended incarnation.
func (m *Replica) IsGroupGone(g mq.GroupID) bool {
	s, local := g.Local()
	if !local {
		return false
	}
	v := m.View()
	if uint64(s) > v.Index() {
		return false // this node has not applied the incarnation's start yet
	}
	_, ok := v.IncarnationNode(s)
	return !ok
}
