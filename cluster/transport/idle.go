package transport

import (
	"sync/atomic"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/internal/elapsed"
	"warren/internal/tick"
)

// Raft sends an idle follower two kinds of requests, each at random times. A heartbeat renews the lease. A probe is a
// replication request without entries, which finds out whether the follower still has the whole log. The transport
// holds both until a tick that all groups share, so that they travel in one packet, and wake the receiver once.
//
// Each request still comes from its group's Raft and is answered by the follower's, so sharing hides no stuck group.
// Leases stay safe, because they count from the time at which a request is really sent.

// HeartbeatsPerTimeout is the number of heartbeats in Raft's heartbeat timeout. A lease outlasts the loss of one.
const HeartbeatsPerTimeout = 4

// probeInterval is how often a follower that has confirmed the whole log is asked again.
const probeInterval = 2 * time.Second

// idleRequests holds the state of the requests that wait for a tick.
type idleRequests struct {
	heartbeats, probes await.Broadcast // end the waits
	expedited          atomic.Int32    // no heartbeat waits while it is positive
}

// ExpediteHeartbeats implements raftgroup.Transport.
func (t *Transport) ExpediteHeartbeats() (end func()) {
	t.idle.expedited.Add(1)
	t.idle.heartbeats.Notify()
	return func() { t.idle.expedited.Add(-1) }
}

// sendHeartbeat sends a heartbeat at the first tick after the last request that the follower accepted.
func (t *Transport) sendHeartbeat(to string, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) error {
	expedited := t.idle.heartbeats.Next()
	sentAt, accepted := t.acks.lastAccepted(to, a.Term)
	if accepted && t.HeartbeatInterval > 0 && t.idle.expedited.Load() == 0 {
		age := elapsed.Since(sentAt)
		t.sleepUntil(tick.Next(time.Now().Add(-age), t.HeartbeatInterval), expedited)
	}
	err := t.sendEmpty(to, a, r)
	if err != nil || !r.Success {
		t.progress.doubt(to)
		t.idle.probes.Notify()
	}
	if err == nil {
		t.peerOpenNotifier.notify(to)
	}
	return err
}

// delayProbe holds a request that repeats the last one which the follower accepted. It reports whether it has
// responded in the follower's place, which it does when new entries are waiting behind the request.
//
// That response is safe: without entries it moves neither the match index nor the commit index, and it is not
// recorded for the lease or for Progress. Raft also takes it as a sign of life, so the follower must have given one.
func (t *Transport) delayProbe(to string, a *raft.AppendEntriesRequest, r *raft.AppendEntriesResponse) (responded bool) {
	if len(a.Entries) > 0 || t.HeartbeatInterval == 0 {
		return false
	}
	woken := t.idle.probes.Next()
	acceptedAt, repeats := t.progress.findAccepted(to, a)
	if !repeats || t.spares.skipsDelays() {
		return false
	}
	if t.spares.leaderIndex() <= a.PrevLogEntry {
		t.sleepUntil(tick.Next(acceptedAt, probeInterval), woken)
	}
	sentAt, accepted := t.acks.lastAccepted(to, a.Term)
	isAlive := accepted && elapsed.Since(sentAt) <= t.HeartbeatInterval && t.idle.expedited.Load() == 0
	if !isAlive || t.spares.leaderIndex() <= a.PrevLogEntry {
		return false
	}
	*r = raft.AppendEntriesResponse{Term: a.Term, LastLog: a.PrevLogEntry, Success: true}
	return true
}

// hasSteppedDown reports whether this node has stopped leading a term. A request that was held until then would delay the
// next election.
func (t *Transport) hasSteppedDown(term uint64) bool {
	r := t.Votes.Raft.Load()
	return r != nil && (r.State() != raft.Leader || r.CurrentTerm() != term)
}

// sleepUntil waits until a time, a signal or Close.
func (t *Transport) sleepUntil(due time.Time, woken <-chan struct{}) {
	select {
	case <-time.After(time.Until(due)):
	case <-woken:
	case <-t.closed:
	}
}
