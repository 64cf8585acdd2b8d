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

// Raft doubles its backoff after each failed request, up to ten seconds, and nothing ends a backoff early. A
// follower that was down for some seconds, or opened its group late, would get no entries for about as long
// after its return, and could not help to commit if another node crashed meanwhile. To avoid that, a request
// that fails because the peer or its replica is absent is held until the peer returns, so Raft rarely sees a
// failure. Heartbeats have their own backoff, which stays short.
const (
	// absentPeerTimeout is how long a request waits before its failure is returned to Raft. It is shorter for a
	// snapshot, which stays pinned on disk meanwhile.
	absentPeerTimeout         = 10 * time.Minute
	absentPeerSnapshotTimeout = time.Minute
	// absentRetryInterval is how often a held request is resent, in case the peer's return was not detected.
	absentRetryInterval = 10 * time.Second
	// absentPollInterval is how often the peer's reachability is checked.
	absentPollInterval = 100 * time.Millisecond
)

// isReplicaAbsent reports whether err means that the peer's replica accepts nothing until it is reopened, or, if its
// inbox is full, until it has recovered from a hang. An accepted heartbeat shows either.
func isReplicaAbsent(err error) bool {
	var remote *rpc.RemoteError
	return errors.As(err, &remote) && slices.ContainsFunc([]error{ErrNoGroup, errGroupClosed, errLogDamaged, errGroupBusy}, func(e error) bool {
		return strings.HasPrefix(remote.Text, e.Error())
	})
}

// retryWhileAbsent calls send until it succeeds, or fails for a reason other than a hung or absent peer or
// replica. It also returns when the peer is back, because Raft has newer entries by then.
func (t *Transport) retryWhileAbsent(to string, term uint64, send func() error) error {
	for begin := time.Now(); ; {
		sentAt := time.Now()
		err := send()
		if err != nil {
			t.recordProgress(to, &raft.AppendEntriesRequest{Term: term}, nil, err) // so that AwaitStored does not wait for the retries
		}
		timedOut := errors.Is(err, context.DeadlineExceeded)
		if timedOut && time.Since(sentAt) < absentPollInterval { // the cached error of the last dial
			await.For(t.ctx, absentPollInterval)
		}
		if err == nil || !timedOut && t.awaitPeer(to, err, min(absentRetryInterval, absentPeerTimeout-time.Since(begin))) {
			return err
		}
		if t.Votes.lastLeaderTerm() > term || time.Since(begin) >= absentPeerTimeout || t.isClosed() {
			return err
		}
	}
}

// awaitPeer waits after sendErr until the peer is reachable or, if the peer's replica was absent, until the
// replica may have been opened. It returns false if that takes longer than d.
func (t *Transport) awaitPeer(id string, sendErr error, d time.Duration) bool {
	ctx, cancel := t.context(d)
	defer cancel()
	if isReplicaAbsent(sendErr) {
		select {
		case <-t.peerOpenNotifier.next(id):
			return true
		case <-ctx.Done():
			return false
		}
	}
	for !t.Reachable(id) {
		if !await.For(ctx, absentPollInterval) {
			return false
		}
	}
	return true
}

// PeerOpened is called when a peer has opened its replica.
func (t *Transport) PeerOpened(peer string) {
	t.progress.doubt(peer)
	t.idle.probes.Notify()
	t.idle.heartbeats.Notify()
	t.peerOpenNotifier.notify(peer)
}

// openNotifier wakes the goroutines that wait for a peer's replica to open.
type openNotifier struct {
	mu    sync.Mutex
	peers map[string]chan struct{}
}

// next returns a channel that is closed when a peer's replica may have opened.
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

// isHeartbeat distinguishes a heartbeat from a request of the replication goroutine, which always names at
// least the previous entry.
func isHeartbeat(a *raft.AppendEntriesRequest) bool {
	return len(a.Entries) == 0 && a.PrevLogEntry == 0 && a.LeaderCommitIndex == 0
}
