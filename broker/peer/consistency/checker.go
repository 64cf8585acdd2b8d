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
	"warren/internal/fields"
	"warren/mq"
)

// Replicas of a group that have applied the same entries are in the same state,
// unless something is broken: a build, a memory chip, a disk. So each node
// compares the digests of its replicas with those of the others, and draws the
// conclusion for itself only: no node is told by another that it is wrong.

// answerWait is how long another node may take to tell its digests.
const answerWait = 2 * time.Second

// Checker compares this node's replicas with others', and has what it found. Any
// number of goroutines may use it.
type Checker struct {
	peers   *peer.Peers
	slog    *slog.Logger
	groups  func() []Group
	replica func(mq.GroupID) Replica // nil if there is none here

	comparing sync.Mutex // held while it does

	mu         sync.Mutex
	found      map[mq.GroupID]*comparison
	mismatches uint64
}

// Group is a group and the nodes that have replicas of it.
type Group struct {
	ID      mq.GroupID
	Members []mq.NodeID
}

// New returns a Checker for the replicas that replica finds, of the groups that
// there are.
func New(peers *peer.Peers, log *slog.Logger, groups func() []Group, find func(mq.GroupID) Replica) *Checker {
	return &Checker{peers: peers, slog: log, groups: groups, replica: find, found: map[mq.GroupID]*comparison{}}
}

// comparison is how far one replica was compared.
type comparison struct {
	upTo map[mq.NodeID]uint64 // the newest digest that it has in common with each
	// disputed: a digest differs, and it is not settled who is wrong.
	disputed bool
}

// remote is what another node has said of its replica.
type remote struct {
	leads   uint64 // the term that it leads in, or 0
	digests []Digest
}

func (t *remote) at(index uint64) (digest uint64, ok bool) {
	for _, m := range t.digests {
		if m.Index == index {
			return m.Sum, true
		}
	}
	return 0, false
}

// dispute is a digest of this replica that another one does not agree with.
type dispute struct {
	with   mq.NodeID
	own    Digest
	theirs uint64
	// lost: it is this replica that is wrong. others are how many say so.
	lost   bool
	others int
}

// compare compares a replica with the others of its group, of which there are
// replicas in all. The majority of those is right; of two, the one that leads.
// A leader is believed only in a term that this replica has not led itself or
// an earlier one of: else each of two could take the other for the leader.
func compare(own State, others map[mq.NodeID]remote, replicas int) (out []dispute) {
	for _, m := range own.Digests {
		votes := map[uint64]int{}
		for _, t := range others {
			if d, ok := t.at(m.Index); ok {
				votes[d]++
			}
		}
		for _, id := range slices.Sorted(maps.Keys(others)) {
			t := others[id]
			theirs, ok := t.at(m.Index)
			if !ok || theirs == m.Sum {
				continue
			}
			lost := 2*votes[theirs] > replicas || replicas == 2 && t.leads > own.Led
			out = append(out, dispute{id, m, theirs, lost, votes[theirs]})
		}
	}
	return out
}

// compared is one replica and the nodes that have others of its group.
type compared struct {
	group   mq.GroupID
	replica Replica
	members []mq.NodeID
	own     State
}

// comparable lists the replicas here that have something to compare.
func (c *Checker) comparable() (out []compared) {
	for _, g := range c.groups() {
		if r := c.replica(g.ID); r != nil {
			if own := r.Consistency(); len(own.Digests) > 0 {
				out = append(out, compared{g.ID, r, g.Members, own})
			}
		}
	}
	return out
}

// Compare compares what this node's replicas have come to with what others'
// have. Nothing is asked while nothing new was marked. Call it every second or
// so; it takes answerWait at most.
func (c *Checker) Compare(ctx context.Context) {
	c.comparing.Lock()
	defer c.comparing.Unlock()
	all := c.comparable()
	wanted := map[mq.NodeID][]wantedDigests{}
	peers := c.peers.Peers()
	for i := range all {
		for _, id := range all[i].members {
			if since, news := c.since(&all[i], id); news && slices.Contains(peers, id) {
				wanted[id] = append(wanted[id], wantedDigests{all[i].group, since})
			}
		}
	}
	heard := c.ask(ctx, wanted)
	for i := range all {
		if others := heard[all[i].group]; len(others) > 0 {
			c.drawConclusion(&all[i], others)
		}
	}
}

// since is from where on a node's digests are wanted, if any are.
func (c *Checker) since(x *compared, id mq.NodeID) (index uint64, news bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.found[x.group]
	if g == nil || g.disputed {
		return 0, true
	}
	return g.upTo[id], x.own.Digests[len(x.own.Digests)-1].Index > g.upTo[id]
}

// drawConclusion says what differs, and gives this replica up if it is wrong.
func (c *Checker) drawConclusion(x *compared, others map[mq.NodeID]remote) {
	disputes := compare(x.own, others, len(x.members))
	for _, d := range c.note(x, others, disputes) {
		c.slog.Error("replicas have diverged: their state differs at the same log index", "group", uint64(x.group), "index", d.own.Index,
			"digest", fmt.Sprintf("%016x", d.own.Sum), "peer", d.with, "peer_digest", fmt.Sprintf("%016x", d.theirs))
	}
	for _, d := range disputes {
		if d.lost {
			x.replica.Differs(d.own, fmt.Errorf("its state at index %d has digest %016x, but %d of the group's %d replicas agree on %016x",
				d.own.Index, d.own.Sum, d.others, len(x.members), d.theirs))
		}
	}
}

// note takes over what was compared, and returns those of the disputes that are
// new.
func (c *Checker) note(x *compared, others map[mq.NodeID]remote, disputes []dispute) (fresh []dispute) {
	c.mu.Lock()
	defer c.mu.Unlock()
	g := c.found[x.group]
	if g == nil {
		g = &comparison{upTo: map[mq.NodeID]uint64{}}
		c.found[x.group] = g
	}
	for _, d := range disputes {
		if d.own.Index > g.upTo[d.with] {
			fresh = append(fresh, d)
		}
	}
	for id, t := range others {
		for _, m := range x.own.Digests {
			if _, ok := t.at(m.Index); ok {
				g.upTo[id] = max(g.upTo[id], m.Index)
			}
		}
	}
	c.mismatches += uint64(len(fresh))
	g.disputed = len(disputes) > 0
	return fresh
}

// Compared is the newest log index at which this node's replica of a group was
// compared with another one; 0 if none was.
func (c *Checker) Compared(g mq.GroupID) (index uint64) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if a := c.found[g]; a != nil {
		for _, at := range a.upTo {
			index = max(index, at)
		}
	}
	return index
}

// Mismatches is how often this node found that a replica here and another one
// differ.
func (c *Checker) Mismatches() uint64 {
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.mismatches
}

// wantedDigests are those of a group after an index.
type wantedDigests struct {
	group mq.GroupID
	since uint64
}

// ask asks nodes for digests, all at once. Who does not answer, or does not
// know the question, is not compared with.
func (c *Checker) ask(ctx context.Context, wanted map[mq.NodeID][]wantedDigests) map[mq.GroupID]map[mq.NodeID]remote {
	ctx, cancel := context.WithTimeout(ctx, answerWait)
	defer cancel()
	var mu sync.Mutex
	heard := map[mq.GroupID]map[mq.NodeID]remote{}
	var asking sync.WaitGroup
	for id, want := range wanted {
		asking.Go(func() {
			r, err := c.peers.Ask(ctx, id, peer.CallDigests, appendWanted(nil, want))
			if err != nil {
				c.slog.Debug("no digests to compare with", "peer", id, "err", err)
				return
			}
			mu.Lock()
			defer mu.Unlock()
			parseDigests(new(fields.Read(r)), func(g mq.GroupID, t remote) {
				if heard[g] == nil {
					heard[g] = map[mq.NodeID]remote{}
				}
				heard[g][id] = t
			})
		})
	}
	asking.Wait()
	return heard
}

// digestVersion names what the digests of a group are made of: nodes whose
// builds take different things must not be compared.
func digestVersion(g mq.GroupID) uint64 {
	if g == mq.MetadataGroup {
		return meta.DigestVersion
	}
	return queue.DigestVersion
}

// appendWanted makes the body of a CallDigests:
//
//	uvarint groups, each: uvarint group | uvarint digest version | uvarint since
func appendWanted(b []byte, want []wantedDigests) []byte {
	b = fields.AppendUint(b, uint64(len(want)))
	for _, w := range want {
		b = fields.AppendUint(fields.AppendUint(fields.AppendUint(b, uint64(w.group)), digestVersion(w.group)), w.since)
	}
	return b
}

// Serve answers a CallDigests. Groups that are not here, or whose digests
// another version takes, are left out:
//
//	for each: uvarint group | uvarint the term that it leads in, or 0 | uvarint digests, each: uvarint index | uvarint digest
func (c *Checker) Serve(a peer.Request, p *fields.Reader) {
	var out []byte
	for range p.Count() {
		g, version, since := mq.GroupID(p.Uint()), p.Uint(), p.Uint()
		if p.Err() != nil {
			break
		}
		r := c.replica(g)
		if r == nil || version != digestVersion(g) {
			continue
		}
		out = appendDigests(out, g, r.Consistency(), since)
	}
	if p.Err() != nil {
		a.Fail(peer.ErrFrame)
		return
	}
	a.OK(out)
}

func appendDigests(b []byte, g mq.GroupID, st State, since uint64) []byte {
	news := slices.DeleteFunc(st.Digests, func(m Digest) bool { return m.Index <= since })
	b = fields.AppendUint(fields.AppendUint(b, uint64(g)), st.Leads)
	b = fields.AppendUint(b, uint64(len(news)))
	for _, m := range news {
		b = fields.AppendUint(fields.AppendUint(b, m.Index), m.Sum)
	}
	return b
}

// parseDigests calls f with what a node told of each group, until what it sent
// makes no sense.
func parseDigests(p *fields.Reader, f func(g mq.GroupID, t remote)) {
	for p.More() {
		g, t := mq.GroupID(p.Uint()), remote{leads: p.Uint()}
		for range p.Count() {
			t.digests = append(t.digests, Digest{p.Uint(), p.Uint()})
		}
		if p.Err() != nil {
			return
		}
		f(g, t)
	}
}
