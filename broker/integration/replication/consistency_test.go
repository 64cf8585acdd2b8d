package replication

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

	"warren/broker/brokertest"
	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/internal/fields"
	"warren/internal/remote"
	"warren/mq"
)

// commitUntil commits entries until the group's log has passed index.
func commitUntil(t *testing.T, h *brokertest.Cluster, g mq.GroupID, index int, q mq.QueueID) {
	t.Helper()
	l := h.Groups[g]
	for {
		l.Mu.Lock()
		at, term, replica := len(l.Entries), l.Term, brokertest.Replica{Log: l, Node: h.Node(l.Leader)}
		l.Mu.Unlock()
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
func corruptState(t *testing.T, n *brokertest.Node, g mq.GroupID) {
	t.Helper()
	s := n.Shard(g)
	s.Apply([]peer.LogEntry{{Index: s.Applied(), Term: 1, Data: queue.AppendReserve(queue.AppendEntry(nil, 1, 1), 77, 1)}})
}

// compareReplicas compares the replicas on all live nodes.
func compareReplicas(t *testing.T, h *brokertest.Cluster) {
	for _, n := range h.Nodes {
		if !n.IsCrashed() {
			n.CompareReplicas(t.Context())
		}
	}
}

// wantDamaged checks which nodes' replicas of a group are damaged.
func wantDamaged(t *testing.T, h *brokertest.Cluster, g mq.GroupID, want ...int) {
	t.Helper()
	for i, n := range h.Nodes {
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
			h := brokertest.NewCluster(t, c.nodes, 1)
			commitUntil(t, h, 1, 1000, 5)
			compareReplicas(t, h)
			wantDamaged(t, h, 1)
			for i, n := range h.Nodes {
				if n.LastComparedIndex(1) != 1000 || n.Mismatches() != 0 {
					t.Errorf("node %d: compared up to %d, %d mismatches", i+1, n.LastComparedIndex(1), n.Mismatches())
				}
			}
			corruptState(t, h.Nodes[c.corruptedNode], 1)
			commitUntil(t, h, 1, 2000, 5)
			compareReplicas(t, h)
			wantDamaged(t, h, 1, c.damaged...)
			if n := h.Nodes[c.damaged[0]]; n.Mismatches() == 0 || n.LastComparedIndex(1) != 2000 {
				t.Errorf("compared up to index %d with %d mismatches, want 2000 and a mismatch", n.LastComparedIndex(1), n.Mismatches())
			}

			// A damaged replica is not compared again until it is restored.
			before := h.Nodes[2%c.nodes].Mismatches()
			commitUntil(t, h, 1, 3000, 5)
			compareReplicas(t, h)
			if got := h.Nodes[2%c.nodes].Mismatches(); got != before {
				t.Errorf("%d further mismatches, want none", got-before)
			}
		})
	}
}

func TestNoReplicaMarkedDamagedWithoutMajority(t *testing.T) {
	brokertest.RunSimulated(t, func(t *testing.T) {
		h := brokertest.NewCluster(t, 3, 1)
		h.Disconnect(h.Nodes[0], h.Nodes[2])
		h.Disconnect(h.Nodes[1], h.Nodes[2])
		corruptState(t, h.Nodes[1], 1)
		commitUntil(t, h, 1, 2000, 5)
		compareReplicas(t, h)
		compareReplicas(t, h)
		wantDamaged(t, h, 1)
		if got := h.Nodes[0].Mismatches(); got != 2 { // each mismatch counts once, however often it is compared
			t.Errorf("%d mismatches, want 2", got)
		}
		h.Reconnect(h.Nodes[0], h.Nodes[2])
		h.Reconnect(h.Nodes[1], h.Nodes[2])
		compareReplicas(t, h) // disputed digests are compared again even without new entries
		wantDamaged(t, h, 1, 1)
	})
}

func TestDamagedReplicaRefusesSnapshotUntilRestored(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	corruptState(t, h.Nodes[1], 1)
	commitUntil(t, h, 1, 1000, 5)
	stale := h.Nodes[1].Shard(1).Consistency().Digests[0]
	compareReplicas(t, h)
	wantDamaged(t, h, 1, 1)
	if _, err := h.Nodes[1].Shard(1).Snapshot(); err == nil || !strings.Contains(err.Error(), "damaged replica") {
		t.Errorf("Snapshot error = %v, want a damaged replica", err)
	}
	restored := h.Nodes[1].Shard(1)
	if err := restored.Restore(bytes.NewReader(brokertest.SaveShard(t, h.Nodes[0].Shard(1)))); err != nil {
		t.Fatal(err)
	}
	restored.Differs(stale, errors.New("stale mismatch")) // a report from before the restore
	wantDamaged(t, h, 1)
	commitUntil(t, h, 1, 2000, 5)
	compareReplicas(t, h)
	wantDamaged(t, h, 1)
	if got := h.Nodes[1].LastComparedIndex(1); got != 2000 {
		t.Errorf("compared up to index %d, want 2000", got)
	}
}

func TestDivergedMetadataDetected(t *testing.T) {
	h := brokertest.NewCluster(t, 3, 1)
	commitMetadataUntil := func(index int) {
		l := h.Groups[mq.MetadataGroup]
		for {
			l.Mu.Lock()
			at, replica, term := len(l.Entries), brokertest.Replica{Log: l, Node: h.Node(l.Leader)}, l.Term
			l.Mu.Unlock()
			if at > index {
				return
			}
			replica.Propose(meta.AppendEntry(nil, term, int64(at)), func(any, error) {})
		}
	}
	commitMetadataUntil(1000)
	compareReplicas(t, h)
	wantDamaged(t, h, mq.MetadataGroup)
	if got := h.Nodes[2].LastComparedIndex(mq.MetadataGroup); got != 1000 {
		t.Errorf("compared up to index %d, want 1000", got)
	}
	// Node 2 applies a different entry than the others.
	l := h.Groups[mq.MetadataGroup]
	l.Mu.Lock()
	at := len(l.Entries) + 1
	op := meta.VHostPut{Name: "nowhere else"}
	h.Nodes[1].Metadata().Apply([]peer.LogEntry{{Index: uint64(at), Term: l.Term, Data: meta.AppendEntry(nil, l.Term, 1, op)}})
	l.Applied[h.Nodes[1].ID] = at
	l.Mu.Unlock()
	commitMetadataUntil(2000)
	compareReplicas(t, h) // the first round computes the digests
	compareReplicas(t, h)
	wantDamaged(t, h, mq.MetadataGroup, 1)
	if _, err := h.Nodes[1].Metadata().Snapshot(); err == nil {
		t.Error("Snapshot succeeded on damaged metadata")
	}
	wantDamaged(t, h, 1)
}

func TestOtherDigestVersionsNotCompared(t *testing.T) {
	h := brokertest.NewCluster(t, 2, 1)
	commitUntil(t, h, 1, 1000, 5)
	call := func(kind remote.Kind, body []byte) ([]byte, error) {
		return remote.New(kind, fields.Raw, fields.Raw).Send(t.Context(), h.Nodes[0].Parts().Peers.ToNode(h.Nodes[1].ID), body)
	}
	digestRequest := func(version uint64) []byte {
		return fields.AppendUint(fields.AppendUint(fields.AppendUint(fields.AppendUint(nil, 1), 1), version), 0)
	}
	if r, err := call(peer.KindDigests, digestRequest(queue.DigestVersion)); err != nil || len(r) == 0 {
		t.Errorf("request with the same digest version = %v, %v, want digests", r, err)
	}
	if r, err := call(peer.KindDigests, digestRequest(queue.DigestVersion+1)); err != nil || len(r) != 0 {
		t.Errorf("request with another digest version = %v, %v, want no digests", r, err)
	}
	if _, err := call(peer.KindDigests, []byte{9}); err == nil {
		t.Error("a malformed request succeeded")
	}
	// An unknown request kind fails, from the leader and from a follower.
	for _, from := range h.Nodes {
		if r, err := remote.New(250, fields.Raw, fields.Raw).Send(t.Context(), from.Parts().Peers.ToNode(h.Nodes[0].ID), digestRequest(1)); err == nil {
			t.Errorf("an unknown request returned %v", r)
		}
	}
	h.Mu.Lock()
	h.DropFrame = func(_, _ mq.NodeID, f []byte) bool { return f[0] == peer.FrameCall } // otherwise a response may arrive before the cancellation
	h.Mu.Unlock()
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	h.Nodes[0].CompareReplicas(ctx) // no response arrives in time
	if got := h.Nodes[0].LastComparedIndex(1); got != 0 {
		t.Errorf("compared up to index %d, want 0", got)
	}
}

// savedShard is a replica's latest snapshot and the number of entries that it covers.
type savedShard struct {
	snapshot []byte
	entries  int
}

// reopenShard recreates a node's replica of a group from its last snapshot and the log after it.
func reopenShard(t *testing.T, h *brokertest.Cluster, n *brokertest.Node, g mq.GroupID, run int, saved *savedShard) {
	l := h.Groups[g]
	l.Mu.Lock()
	leads := l.Leader == n.ID
	l.Mu.Unlock()
	if leads {
		h.SetLeader(g, h.Nodes[(slices.Index(h.Nodes, n)+1)%len(h.Nodes)])
	}
	l.Mu.Lock()
	defer l.Mu.Unlock()
	n.RemoveShard(g)
	folder, err := n.Pager.Folder(fmt.Sprintf("/groups/%d/segments.%d", g, run))
	if err != nil {
		t.Fatal(err)
	}
	s := n.AddShard(g, folder)
	s.Start(brokertest.Replica{Log: l, Node: n})
	l.Applied[n.ID] = 0
	if saved.snapshot != nil {
		if err := s.Restore(bytes.NewReader(saved.snapshot)); err != nil {
			t.Fatal(err)
		}
		l.Applied[n.ID] = saved.entries
	}
	l.CatchUp(n)
}

// startWorkload runs publishers and consumers that produce every kind of log entry, until stop is called.
func startWorkload(t *testing.T, h *brokertest.Cluster) (stop func()) {
	s := h.Nodes[0].Connect(t)
	s.MustDeclare(t, mq.QueueDeclare{Name: "dead", Durable: true, Args: brokertest.Args("x-max-length", int32(20), "x-overflow", "reject-publish")})
	s.MustDeclare(t, mq.QueueDeclare{Name: "q", Durable: true, Args: brokertest.Args("x-delivery-limit", int32(2), "x-dead-letter-exchange", "", "x-dead-letter-routing-key", "dead")})
	s.MustDeclare(t, mq.QueueDeclare{Name: "short", Durable: true, Args: brokertest.Args("x-max-length", int32(30), "x-max-priority", int32(3), "x-message-ttl", int32(50))})
	stopped := make(chan struct{})
	var work sync.WaitGroup
	for i, n := range h.Nodes {
		publisher, consumer, acks := n.Connect(t), n.Connect(t), brokertest.NewConfirms()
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
				for tag > uint64(acks.Count())+50 {
					select {
					case <-acks.Changed:
					case <-stopped:
						return
					}
				}
			}
		})
		in := brokertest.NewInbox()
		id := consumer.MustConsume(t, mq.ConsumeSpec{Queue: "q", Prefetch: 20}, in)
		work.Go(func() {
			rng := rand.New(rand.NewPCG(uint64(i), 8))
			for nSettled := 0; ; {
				select {
				case <-stopped:
					return
				case <-in.Changed:
				}
				for _, d := range in.All()[nSettled:] {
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
	h := brokertest.NewPagingCluster(t, 3, 1, brokertest.TinyMemory)
	stopWorkload := startWorkload(t, h)
	rng := rand.New(rand.NewPCG(3, 3))
	saved := map[*brokertest.Node]*savedShard{}
	removedCount := func() uint64 { // messages removed from "q"
		if q := h.Nodes[0].State(t, 1).Queue(h.Nodes[0].View().Queue("/", "q").ID); q != nil {
			return uint64(q.Last()) - q.Count()
		}
		return 0
	}
	for run, began := 1, time.Now(); h.LogLength(1) <= 4000 || removedCount() < 200; run++ {
		if time.Since(began) > 5*time.Minute {
			t.Errorf("clients have consumed only %d messages after %d entries", removedCount(), h.LogLength(1))
			break
		}
		commitUntil(t, h, 1, h.LogLength(1)+rng.IntN(60), 77)
		n := h.Nodes[rng.IntN(len(h.Nodes))]
		if saved[n] == nil {
			saved[n] = &savedShard{}
		}
		switch rng.IntN(4) {
		case 0:
			h.SetLeader(1, n)
		case 1:
			l := h.Groups[1]
			l.Mu.Lock()
			saved[n].snapshot, saved[n].entries = brokertest.SaveShard(t, n.Shard(1)), l.Applied[n.ID]
			l.Mu.Unlock()
		case 2:
			reopenShard(t, h, n, 1, run, saved[n])
		case 3:
			n.CompareReplicas(t.Context())
		}
	}
	stopWorkload()
	l := h.Groups[1]
	l.Mu.Lock() // all replicas are at the same index while it is held
	var want uint64
	for i, n := range h.Nodes {
		hash := n.State(t, 1).Hash()
		if i == 0 {
			want = hash
		}
		if hash != want {
			t.Errorf("node %d has a different state", i+1)
		}
	}
	l.Mu.Unlock()
	compareReplicas(t, h)
	wantDamaged(t, h, 1)
	for i, n := range h.Nodes {
		if n.Mismatches() != 0 || n.LastComparedIndex(1) < 3000 {
			t.Errorf("node %d: %d mismatches, compared up to %d", i+1, n.Mismatches(), n.LastComparedIndex(1))
		}
	}
}
