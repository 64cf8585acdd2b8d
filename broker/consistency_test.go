package broker

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/mq"
)

// commitUntil commits entries until the group's log has passed index.
func (h *testCluster) commitUntil(t *testing.T, g mq.GroupID, index int, q mq.QueueID) {
	t.Helper()
	l := h.groups[g]
	for {
		l.mu.Lock()
		at, term, replica := len(l.entries), l.term, testReplica{l, h.node(l.leader)}
		l.mu.Unlock()
		if at > index {
			return
		}
		replica.Propose(queue.AppendReserve(queue.AppendEntry(nil, term, 1), q, mq.Seq(at)), func(_ any, err error) {
			if err != nil {
				t.Fatal(err)
			}
		})
	}
}

// corruptState applies an entry that is not in the log to one replica.
func (n *testNode) corruptState(t *testing.T, g mq.GroupID) {
	t.Helper()
	s := n.Shard(g)
	s.Apply([]peer.LogEntry{{Index: s.Applied(), Term: 1, Data: queue.AppendReserve(queue.AppendEntry(nil, 1, 1), 77, 1)}})
}

// compareReplicas compares the replicas on all live nodes.
func (h *testCluster) compareReplicas(t *testing.T) {
	for _, n := range h.nodes {
		if !n.isCrashed() {
			n.CompareReplicas(t.Context())
		}
	}
}

// wantDamaged checks which nodes' replicas of a group are damaged.
func (h *testCluster) wantDamaged(t *testing.T, g mq.GroupID, want ...int) {
	t.Helper()
	for i, n := range h.nodes {
		err := n.Metadata().Damaged()
		if g != mq.MetadataGroup {
			err = n.Shard(g).Damaged()
		}
		if wantDamage := slices.Contains(want, i); wantDamage != (err != nil) || wantDamage && !strings.Contains(err.Error(), "digest") {
			t.Errorf("node %d: unexpected damage state of group %d: %v", i+1, g, err)
		}
	}
}

func TestDivergedReplicaDetected(t *testing.T) {
	for name, c := range map[string]struct {
		nodes, corruptedNode int
		damaged              []int
	}{
		"three replicas, follower diverges": {3, 1, []int{1}},
		"three replicas, leader diverges":   {3, 0, []int{0}},
		"two replicas, follower diverges":   {2, 1, []int{1}},
		// With two replicas there is no majority, so the follower is marked as damaged.
		"two replicas, leader diverges": {2, 0, []int{1}},
	} {
		t.Run(name, func(t *testing.T) {
			h := newCluster(t, c.nodes, 1)
			h.commitUntil(t, 1, 1000, 5)
			h.compareReplicas(t)
			h.wantDamaged(t, 1)
			for i, n := range h.nodes {
				if n.LastComparedIndex(1) != 1000 || n.Mismatches() != 0 {
					t.Errorf("node %d: compared up to %d, %d mismatches", i+1, n.LastComparedIndex(1), n.Mismatches())
				}
			}
			h.nodes[c.corruptedNode].corruptState(t, 1)
			h.commitUntil(t, 1, 2000, 5)
			h.compareReplicas(t)
			h.wantDamaged(t, 1, c.damaged...)
			if n := h.nodes[c.damaged[0]]; n.Mismatches() == 0 || n.LastComparedIndex(1) != 2000 {
				t.Errorf("compared up to index %d with %d mismatches, want 2000 and a mismatch", n.LastComparedIndex(1), n.Mismatches())
			}

			// A damaged replica is not compared again until it is restored.
			before := h.nodes[2%c.nodes].Mismatches()
			h.commitUntil(t, 1, 3000, 5)
			h.compareReplicas(t)
			if got := h.nodes[2%c.nodes].Mismatches(); got != before {
				t.Errorf("%d further mismatches, want none", got-before)
			}
		})
	}
}

func TestNoReplicaMarkedDamagedWithoutMajority(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		h := newCluster(t, 3, 1)
		h.disconnect(h.nodes[0], h.nodes[2])
		h.disconnect(h.nodes[1], h.nodes[2])
		h.nodes[1].corruptState(t, 1)
		h.commitUntil(t, 1, 2000, 5)
		h.compareReplicas(t)
		h.compareReplicas(t)
		h.wantDamaged(t, 1)
		if got := h.nodes[0].Mismatches(); got != 2 { // each mismatch counts once, however often it is compared
			t.Errorf("%d mismatches, want 2", got)
		}
		h.reconnect(h.nodes[0], h.nodes[2])
		h.reconnect(h.nodes[1], h.nodes[2])
		h.compareReplicas(t) // disputed digests are compared again even without new entries
		h.wantDamaged(t, 1, 1)
	})
}

func TestDamagedReplicaRefusesSnapshotUntilRestored(t *testing.T) {
	h := newCluster(t, 3, 1)
	h.nodes[1].corruptState(t, 1)
	h.commitUntil(t, 1, 1000, 5)
	stale := h.nodes[1].Shard(1).Consistency().Digests[0]
	h.compareReplicas(t)
	h.wantDamaged(t, 1, 1)
	if _, err := h.nodes[1].Shard(1).Snapshot(); err == nil || !strings.Contains(err.Error(), "damaged replica") {
		t.Errorf("Snapshot error = %v, want a damaged replica", err)
	}
	restored := h.nodes[1].Shard(1)
	if err := restored.Restore(bytes.NewReader(saveShard(t, h.nodes[0].Shard(1)))); err != nil {
		t.Fatal(err)
	}
	restored.Differs(stale, errors.New("stale mismatch")) // a report from before the restore
	h.wantDamaged(t, 1)
	h.commitUntil(t, 1, 2000, 5)
	h.compareReplicas(t)
	h.wantDamaged(t, 1)
	if got := h.nodes[1].LastComparedIndex(1); got != 2000 {
		t.Errorf("compared up to index %d, want 2000", got)
	}
}

func TestDivergedMetadataDetected(t *testing.T) {
	h := newCluster(t, 3, 1)
	commitMetadataUntil := func(index int) {
		l := h.groups[mq.MetadataGroup]
		for {
			l.mu.Lock()
			at, replica, term := len(l.entries), testReplica{l, h.node(l.leader)}, l.term
			l.mu.Unlock()
			if at > index {
				return
			}
			replica.Propose(meta.AppendEntry(nil, term, int64(at)), func(any, error) {})
		}
	}
	commitMetadataUntil(1000)
	h.compareReplicas(t)
	h.wantDamaged(t, mq.MetadataGroup)
	if got := h.nodes[2].LastComparedIndex(mq.MetadataGroup); got != 1000 {
		t.Errorf("compared up to index %d, want 1000", got)
	}
	// Node 2 applies a different entry than the others.
	l := h.groups[mq.MetadataGroup]
	l.mu.Lock()
	at := len(l.entries) + 1
	op := meta.VHostPut{Name: "nowhere else"}
	h.nodes[1].Metadata().Apply([]peer.LogEntry{{Index: uint64(at), Term: l.term, Data: meta.AppendEntry(nil, l.term, 1, op)}})
	l.applied[h.nodes[1].id] = at
	l.mu.Unlock()
	commitMetadataUntil(2000)
	h.compareReplicas(t) // the first round computes the digests
	h.compareReplicas(t)
	h.wantDamaged(t, mq.MetadataGroup, 1)
	if _, err := h.nodes[1].Metadata().Snapshot(); err == nil {
		t.Error("Snapshot succeeded on damaged metadata")
	}
	h.wantDamaged(t, 1)
}

func TestOtherDigestVersionsNotCompared(t *testing.T) {
	h := newCluster(t, 2, 1)
	h.commitUntil(t, 1, 1000, 5)
	call := func(kind byte, body []byte) ([]byte, error) {
		return h.nodes[0].peers.Call(t.Context(), h.nodes[1].id, kind, body)
	}
	digestRequest := func(version uint64) []byte {
		return fields.AppendUint(fields.AppendUint(fields.AppendUint(fields.AppendUint(nil, 1), 1), version), 0)
	}
	if r, err := call(peer.CallDigests, digestRequest(queue.DigestVersion)); err != nil || len(r) == 0 {
		t.Errorf("request with the same digest version = %v, %v, want digests", r, err)
	}
	if r, err := call(peer.CallDigests, digestRequest(queue.DigestVersion+1)); err != nil || len(r) != 0 {
		t.Errorf("request with another digest version = %v, %v, want no digests", r, err)
	}
	if _, err := call(peer.CallDigests, []byte{9}); err == nil {
		t.Error("a malformed request succeeded")
	}
	// An unknown request kind fails, from the leader and from a follower.
	for _, from := range h.nodes {
		if r, err := from.peers.Call(t.Context(), h.nodes[0].id, 250, digestRequest(1)); err == nil {
			t.Errorf("an unknown request returned %v", r)
		}
	}
	h.mu.Lock()
	h.dropFrame = func(_, _ mq.NodeID, f []byte) bool { return f[0] == peer.FrameCall } // otherwise a response may arrive before the cancellation
	h.mu.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	h.nodes[0].CompareReplicas(ctx) // no response arrives in time
	if got := h.nodes[0].LastComparedIndex(1); got != 0 {
		t.Errorf("compared up to index %d, want 0", got)
	}
}

// savedShard is a replica's latest snapshot and the number of entries that it covers.
type savedShard struct {
	snapshot []byte
	entries  int
}

// reopenShard recreates a node's replica of a group from its last snapshot and the log after it.
func (h *testCluster) reopenShard(t *testing.T, n *testNode, g mq.GroupID, run int, saved *savedShard) {
	l := h.groups[g]
	l.mu.Lock()
	leads := l.leader == n.id
	l.mu.Unlock()
	if leads {
		h.setLeader(g, h.nodes[(slices.Index(h.nodes, n)+1)%len(h.nodes)])
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	n.RemoveShard(g)
	folder, err := n.pager.Folder(fmt.Sprintf("/groups/%d/segments.%d", g, run))
	if err != nil {
		t.Fatal(err)
	}
	s := n.AddShard(g, folder)
	s.Start(testReplica{l, n})
	l.applied[n.id] = 0
	if saved.snapshot != nil {
		if err := s.Restore(bytes.NewReader(saved.snapshot)); err != nil {
			t.Fatal(err)
		}
		l.applied[n.id] = saved.entries
	}
	l.catchUp(n)
}

// logLength returns the number of entries in a group's log.
func (h *testCluster) logLength(g mq.GroupID) int {
	l := h.groups[g]
	l.mu.Lock()
	defer l.mu.Unlock()
	return len(l.entries)
}

// startWorkload runs publishers and consumers that produce every kind of log entry, until stop is called.
func (h *testCluster) startWorkload(t *testing.T) (stop func()) {
	s := h.nodes[0].open(t)
	s.mustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: args("x-max-length", int32(20), "x-overflow", "reject-publish")})
	s.mustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: args("x-delivery-limit", int32(2), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
	s.mustDeclare(t, mq.QueueDeclare{Name: "short", Durable: true, Args: args("x-max-length", int32(30), "x-max-priority", int32(3), "x-message-ttl", int32(50))})
	stopped := make(chan struct{})
	var work sync.WaitGroup
	for i, n := range h.nodes {
		publisher, consumer, acks := n.open(t), n.open(t), newConfirms()
		work.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(i), 7))
			for tag := uint64(1); ; tag++ {
				select {
				case <-stopped:
					return
				default:
				}
				queue := []string{"q", "q", "short", "dead"}[rng.IntN(4)]
				p := &mq.Publish{Content: append(mq.NewContent("", queue, []byte{0, 0}, 200), make([]byte, 200)...), ExpirationMs: -1, Confirm: acks, Tag: tag}
				if _, err := publisher.Publish(t.Context(), p); err != nil {
					t.Errorf("publish: %v", err)
					return
				}
				publisher.Flush()
				for tag > uint64(acks.count())+50 {
					select {
					case <-acks.changed:
					case <-stopped:
						return
					}
				}
			}
		})
		in := newInbox()
		id := consumer.mustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 20}, in)
		work.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(i), 8))
			for nSettled := 0; ; {
				select {
				case <-stopped:
					return
				case <-in.changed:
				}
				for _, d := range in.all()[nSettled:] {
					nSettled++
					consumer.Drained(id, 1, 200)
					v := []mq.Verdict{mq.Ack, mq.Ack, mq.Ack, mq.Requeue, mq.Discard}[rng.IntN(5)]
					if err := consumer.Settle(t.Context(), mq.Settlement{Verdict: v, Held: []mq.Held{d.Held()}}); err != nil {
						t.Errorf("settle: %v", err)
						return
					}
				}
				consumer.Flush()
			}
		})
	}
	return func() { close(stopped); work.Wait() }
}

func TestNoFalseMismatchUnderRandomFaults(t *testing.T) {
	h := newPagingCluster(t, 3, 1, tinyMemory)
	stopWorkload := h.startWorkload(t)
	rng := rand.New(rand.NewPCG(3, 3))
	saved := map[*testNode]*savedShard{}
	removedCount := func() uint64 { // messages removed from "q"
		if q := h.nodes[0].state(t, 1).Queue(h.nodes[0].View().Queue("/", "q").ID); q != nil {
			return uint64(q.Last()) - q.Count()
		}
		return 0
	}
	for run, began := 1, time.Now(); h.logLength(1) <= 4000 || removedCount() < 200; run++ {
		if time.Since(began) > 5*time.Minute {
			t.Errorf("clients have consumed only %d messages after %d entries", removedCount(), h.logLength(1))
			break
		}
		h.commitUntil(t, 1, h.logLength(1)+rng.IntN(60), 77)
		n := h.nodes[rng.IntN(len(h.nodes))]
		if saved[n] == nil {
			saved[n] = &savedShard{}
		}
		switch rng.IntN(4) {
		case 0:
			h.setLeader(1, n)
		case 1:
			l := h.groups[1]
			l.mu.Lock()
			saved[n].snapshot, saved[n].entries = saveShard(t, n.Shard(1)), l.applied[n.id]
			l.mu.Unlock()
		case 2:
			h.reopenShard(t, n, 1, run, saved[n])
		case 3:
			n.CompareReplicas(t.Context())
		}
	}
	stopWorkload()
	l := h.groups[1]
	l.mu.Lock() // all replicas are at the same index while it is held
	var want uint64
	for i, n := range h.nodes {
		hash := n.state(t, 1).Hash()
		if i == 0 {
			want = hash
		}
		if hash != want {
			t.Errorf("node %d has a different state", i+1)
		}
	}
	l.mu.Unlock()
	h.compareReplicas(t)
	h.wantDamaged(t, 1)
	for i, n := range h.nodes {
		if n.Mismatches() != 0 || n.LastComparedIndex(1) < 3000 {
			t.Errorf("node %d: %d mismatches, compared up to %d", i+1, n.Mismatches(), n.LastComparedIndex(1))
		}
	}
}
