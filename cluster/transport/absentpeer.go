package transport

import (
	"context"
	"errors"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/cluster/rpc"
)

// Raft doubles its pause after each request that fails, to ten seconds, and
// nothing ends a pause early: a follower that was away for some seconds, or whose
// group opened some seconds after the others, got no entry for as long again, and
// was no help if another one crashed meanwhile. So what fails because the peer, or
// its replica, is not there waits here for its return, and Raft hears of a failure
// rarely. Heartbeats have pauses of their own, which stay short.
const (
	// absentWait is how long a request waits before Raft hears that it has failed.
	// One with a snapshot keeps that on the disk meanwhile.
	absentWait         = 10 * time.Minute
	absentWaitSnapshot = time.Minute
	// absentRetry is how often it is sent nevertheless: there may be a way to the peer
	// that nobody has noticed.
	absentRetry = 10 * time.Second
	// absentPoll is how often it looks whether the peer can be reached.
	absentPoll = 100 * time.Millisecond
)

// isReplicaAbsent reports whether a peer answered that its replica takes nothing, and will
// do so until it is opened anew.
func isReplicaAbsent(err error) bool {
	var remote *rpc.RemoteError
	return errors.As(err, &remote) && slices.ContainsFunc([]error{ErrNoGroup, errGroupGone, errLogDamaged}, func(e error) bool {
		return strings.HasPrefix(remote.Text, e.Error())
	})
}

// retryWhileAbsent sends a request of a term by send, until it fails for another reason
// than that the peer hangs, or that it or its replica is away. The peer's return
// ends it as well: Raft has newer entries by then.
func (t *Transport) retryWhileAbsent(to string, term uint64, send func() error) error {
	for begin := time.Now(); ; {
		sent := time.Now()
		err := send()
		timedOut := errors.Is(err, context.DeadlineExceeded)
		if timedOut && time.Since(sent) < absentPoll { // it is what the last try to connect has come to
			await.For(await.Closed(t.closed), absentPoll)
		}
		if err == nil || !timedOut && t.awaitPeer(to, err, min(absentRetry, absentWait-time.Since(begin))) {
			return err
		}
		if t.Votes.lastLeaderTerm() > term || time.Since(begin) >= absentWait || t.isClosed() {
			return err
		}
	}
}

// awaitPeer waits after a failure until the peer can be reached, or until there
// is a sign of its replica if that is what was missing. false: neither in time.
func (t *Transport) awaitPeer(id string, failed error, d time.Duration) bool {
	ctx, cancel := t.context(d)
	defer cancel()
	if isReplicaAbsent(failed) {
		select {
		case <-t.opened.next(id):
			return true
		case <-ctx.Done():
			return false
		}
	}
	for !t.Reachable(id) {
		if !await.For(ctx, absentPoll) {
			return false
		}
	}
	return true
}

// PeerOpened hears that a peer has opened its replica.
func (t *Transport) PeerOpened(peer string) { t.opened.notify(peer) }

// openNotifier tells who waits for a peer's replica that it may be open.
type openNotifier struct {
	mu    sync.Mutex
	peers map[string]chan struct{}
}

// next is closed at the next sign of a peer's replica.
func (o *openNotifier) next(peer string) <-chan struct{} {
	o.mu.Lock()
	defer o.mu.Unlock()
	c := o.peers[peer]
	if c == nil {
		if o.peers == nil {
			o.peers = map[string]chan struct{}{}
		}
		c = make(chan struct{})
		o.peers[peer] = c
	}
	return c
}

func (o *openNotifier) notify(peer string) {
	o.mu.Lock()
	defer o.mu.Unlock()
	if c := o.peers[peer]; c != nil {
		close(c)
		delete(o.peers, peer)
	}
}

// isHeartbeat tells a heartbeat from a request of the goroutine that replicates,
// which says at least what precedes its entries.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return len(a.Entries) == 0 && a.PrevLogEntry == 0 && a.LeaderCommitIndex == 0
}
