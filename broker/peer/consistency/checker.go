package consistency

import (
	"context"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"warren/broker/peer"
	"warren/fsm/meta"
	"warren/fsm/queue"
	"warren/mq"
)

// responseTimeout is how long a node may take to return its digests.
const responseTimeout = 2 * time.Second

// Checker compares this node's replicas with those on other nodes. It is safe for concurrent use.
type Checker struct {
	peers   *peer.Peers
	slog    *slog.Logger
	groups  func() []Group
	replica func(mq.GroupID) Replica // returns nil if there is no local replica

	compareMu sync.Mutex // serializes Compare

	mu            sync.Mutex
	progress      map[mq.GroupID]*groupProgress
	mismatchCount uint64
}

// Group is a group and the nodes that have replicas of it.
type Group struct {
	ID      mq.GroupID
	Members []mq.NodeID
}

// New returns a Checker. groups lists all groups, and find returns the local replica of one, or nil.
func New(peers *peer.Peers, log *slog.Logger, groups func() []Group, find func(mq.GroupID) Replica) *Checker {
	return &Checker{peers: peers, slog: log, groups: groups, replica: find, progress: map[mq.GroupID]*groupProgress{}}
}

type groupProgress struct {
	comparedIndex map[mq.NodeID]uint64 // per node, the newest index that was compared
	// unresolved is set while a digest differs and the faulty replica is unknown.
	unresolved bool
}

func (t *remoteState) digestAt(index uint64) (digest uint64, ok bool) {
	for _, m := range t.digests {
		if m.Index == index {
			return m.Sum, true
		}
	}
	return 0, false
}

// mismatch is a local digest that differs from another replica's.
type mismatch struct {
	peer      mq.NodeID
	local     Digest
	remoteSum uint64
	// localWrong is set if the local replica is the faulty one. votes counts the replicas whose digest equals
	// remoteSum.
	localWrong bool
	votes      int
}

// findMismatches returns the mismatches between a replica and the others in a group of the given size. The majority
// is assumed correct. In a group of two, the leader is assumed correct, but only if its term is higher than
// any in which this replica has led; otherwise each of the two could defer to the other.
func findMismatches(local State, remotes map[mq.NodeID]remoteState, replicas int) (mismatches []mismatch) {
	for _, m := range local.Digests {
		votes := map[uint64]int{}
		for _, t := range remotes {
			if d, ok := t.digestAt(m.Index); ok {
				votes[d]++
			}
		}
		for _, id := range slices.Sorted(maps.Keys(remotes)) {
			t := remotes[id]
			remoteSum, ok := t.digestAt(m.Index)
			if !ok || remoteSum == m.Sum {
				continue
			}
			localWrong := 2*votes[remoteSum] > replicas || replicas == 2 && t.leaderTerm > local.LastLedTerm
			mismatches = append(mismatches, mismatch{id, m, remoteSum, localWrong, votes[remoteSum]})
		}
	}
	return mismatches
}

type localReplica struct {
	group   mq.GroupID
	replica Replica
	members []mq.NodeID
	state   State
}

func (c *Checker) replicasWithDigests() (out []localReplica) {
	for _, g := range c.groups() {
		if r := c.replica(g.ID); r != nil {
			if state := r.Consistency(); len(state.Digests) > 0 {
				out = append(out, localReplica{g.ID, r, g.Members, state})
			}
		}
	}
	return out
}

// Compare compares the digests of this node's replicas with those of other nodes. It sends no requests if
// there are no new digests. It should be called about once per second, and takes at most responseTimeout.
func (c *Checker) Compare(ctx context.Context) {
	c.compareMu.Lock()
	defer c.compareMu.Unlock()
	replicas := c.replicasWithDigests()
	queries := map[mq.NodeID][]digestQuery{}
	peers := c.peers.Peers()
	for i := range replicas {
		for _, id := range replicas[i].members {
			if since, ok := c.lastCompared(&replicas[i], id); ok && slices.Contains(peers, id) {
				queries[id] = append(queries[id], digestQuery{replicas[i].group, digestVersion(replicas[i].group), since})
			}
		}
	}
	responses := c.fetchDigests(ctx, queries)
	for i := range replicas {
		if remotes := responses[replicas[i].group]; len(remotes) > 0 {
			c.reportMismatches(&replicas[i], remotes)
		}
	}
}

// lastCompared returns the index after which a node's digests are needed, and whether any are.
func (c *Checker) lastCompared(x *localReplica, id mq.NodeID) (index uint64, ok bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.progress[x.group]
	if g == nil || g.unresolved {
		return 0, true
	}
	return g.comparedIndex[id], x.state.Digests[len(x.state.Digests)-1].Index > g.comparedIndex[id]
}

// reportMismatches logs new mismatches, and marks the local replica as damaged if it is the faulty one.
func (c *Checker) reportMismatches(local *localReplica, remotes map[mq.NodeID]remoteState) {
	mismatches := findMismatches(local.state, remotes, len(local.members))
	for _, d := range c.recordProgress(local, remotes, mismatches) {
		c.slog.Error("replicas have diverged: their state differs at the same log index", "group", uint64(local.group), "index", d.local.Index,
			"digest", fmt.Sprintf("%016x", d.local.Sum), "peer", d.peer, "peer_digest", fmt.Sprintf("%016x", d.remoteSum))
	}
	for _, d := range mismatches {
		if d.localWrong {
			local.replica.Differs(d.local, fmt.Errorf("its state at index %d has digest %016x, but %d of the group's %d replicas agree on %016x",
				d.local.Index, d.local.Sum, d.votes, len(local.members), d.remoteSum))
		}
	}
}

// recordProgress records a comparison, and returns the mismatches not seen before.
func (c *Checker) recordProgress(local *localReplica, remotes map[mq.NodeID]remoteState, mismatches []mismatch) (newMismatches []mismatch) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.progress[local.group]
	if g == nil {
		g = &groupProgress{comparedIndex: map[mq.NodeID]uint64{}}
		c.progress[local.group] = g
	}
	for _, d := range mismatches {
		if d.local.Index > g.comparedIndex[d.peer] {
			newMismatches = append(newMismatches, d)
		}
	}
	for id, t := range remotes {
		for _, m := range local.state.Digests {
			if _, ok := t.digestAt(m.Index); ok {
				g.comparedIndex[id] = max(g.comparedIndex[id], m.Index)
			}
		}
	}
	c.mismatchCount += uint64(len(newMismatches))
	g.unresolved = len(mismatches) > 0
	return newMismatches
}

// LastComparedIndex returns the newest log index at which the local replica of g was compared with another,
// or 0.
func (c *Checker) LastComparedIndex(g mq.GroupID) (index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.progress[g]; a != nil {
		for _, compared := range a.comparedIndex {
			index = max(index, compared)
		}
	}
	return index
}

// Mismatches returns the number of mismatches that this node has found.
func (c *Checker) Mismatches() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mismatchCount
}

// fetchDigests requests digests from all nodes concurrently. Nodes that do not respond, or do not support the
// request, are omitted.
func (c *Checker) fetchDigests(ctx context.Context, queries map[mq.NodeID][]digestQuery) map[mq.GroupID]map[mq.NodeID]remoteState {
	ctx, cancel := context.WithTimeout(ctx, responseTimeout)
	defer cancel()
	var mu sync.Mutex
	responses := map[mq.GroupID]map[mq.NodeID]remoteState{}
	var wg sync.WaitGroup
	for id, nodeQueries := range queries {
		wg.Go(func() {
			states, err := digestsCall.Send(ctx, c.peers.ToNode(id), nodeQueries)
			if err != nil {
				c.slog.Debug("no digests to compare with", "peer", id, "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			for _, st := range states {
				if responses[st.group] == nil {
					responses[st.group] = map[mq.NodeID]remoteState{}
				}
				responses[st.group][id] = st.remoteState
			}
		})
	}
	wg.Wait()
	return responses
}

// digestVersion returns the version of a group's digest algorithm. Digests of different versions must not be
// compared.
func digestVersion(g mq.GroupID) uint64 {
	if g == mq.MetadataGroup {
		return meta.DigestVersion
	}
	return queue.DigestVersion
}
