package streamactive

import (
	"context"
	"slices"
	"time"

	"warren/broker/peer"
	"warren/mq"
)

var errOtherPartition = mq.Errorf(mq.PreconditionFailed, "the consumers of a group must all name the same super stream, or none")

// member is a single active consumer on this node. It implements mq.StreamMember. A turn is a period in which
// the member is the active one of its group; it is represented by a context that ends with the turn.
type member struct {
	Consumer
	client   *Client
	reporter *reporter
	joined   chan error           // cap 1; receives the outcome of the first response
	turns    chan context.Context // cap 1; receives each turn as it begins

	reported phase // in the latest report
	left     bool
	endTurn  context.CancelFunc
	until    time.Time   // the end of the lease
	expiry   *time.Timer // calls endTurn at until
}

// applyLocked applies a verdict whose lease ends at until.
func (m *member) applyLocked(v verdict, until time.Time) {
	if m.left {
		return
	}
	if m.rank == 0 {
		m.rank = v.rank
		if v.rank == 0 {
			m.joined <- errOtherPartition
			m.removeLocked()
			return
		}
		m.joined <- nil
	}
	m.expireLocked()
	remains := time.Until(until)
	switch {
	case m.phase == active && v.granted && m.expiry.Stop():
		m.until = until
		m.expiry.Reset(remains)
	case m.phase == active:
		m.stopLocked()
	case v.granted && m.reported == waiting && remains > 0:
		// The grant for a member that was reported as active only renews a lease. It starts no turn,
		// because another leader may have chosen a successor since that lease ran out.
		turn, end := context.WithCancel(m.client.ctx)
		m.phase, m.endTurn, m.until, m.expiry = active, end, until, time.AfterFunc(remains, end)
		m.turns <- turn
	}
}

// expireLocked ends a turn whose lease is over. After a pause of the process, the timer may be late.
func (m *member) expireLocked() {
	if m.phase == active && !time.Now().Before(m.until) {
		m.stopLocked()
	}
}

func (m *member) stopLocked() {
	m.phase = stopping
	m.expiry.Stop()
	m.endTurn()
}

func (m *member) removeLocked() {
	m.left = true
	m.reporter.members = slices.DeleteFunc(m.reporter.members, func(other *member) bool { return other == m })
	m.client.reportNowLocked(m.reporter.group)
}

// AwaitTurn implements mq.StreamMember.
func (m *member) AwaitTurn(ctx context.Context) (context.Context, error) {
	select {
	case <-ctx.Done():
		return nil, ctx.Err()
	case turn := <-m.turns:
		both, cancel := context.WithCancel(ctx)
		context.AfterFunc(turn, cancel)
		return both, nil
	}
}

// Release implements mq.StreamMember.
func (m *member) Release() {
	m.client.mu.Lock()
	defer m.client.mu.Unlock()
	m.stopLocked()
	go m.afterCommit(func() {
		if !m.left {
			m.phase = waiting
			m.client.reportNowLocked(m.reporter.group)
		}
	})
}

// Leave implements mq.StreamMember.
func (m *member) Leave() {
	m.client.mu.Lock()
	defer m.client.mu.Unlock()
	switch {
	case m.left:
	case m.phase == waiting:
		m.removeLocked()
	default:
		m.left = true
		m.stopLocked()
		go m.afterCommit(m.removeLocked)
	}
}

// afterCommit calls f, with Client.mu held, once the offsets that the consumer has stored are committed or
// the wait has timed out. After a timeout the successor may start from an older offset, which repeats
// messages but skips none.
func (m *member) afterCommit(f func()) {
	ctx, cancel := context.WithTimeout(m.client.ctx, peer.ResponseTimeout)
	defer cancel()
	_ = m.client.awaitResults(ctx, m.reporter.group)
	m.client.mu.Lock()
	defer m.client.mu.Unlock()
	f()
}
