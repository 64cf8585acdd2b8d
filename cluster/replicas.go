package cluster

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"maps"
	"slices"

	"warren/cluster/raftgroup"
	"warren/cluster/rpc"
	"warren/cluster/wire"
	"warren/internal/fields"
)

// onReplica answers KindReplica. A replica that is there and not open is an
// error: nobody can say what it has promised.
func (c *Cluster) onReplica(_ context.Context, _ string, req []byte) ([]byte, error) {
	if len(req) != 8 {
		return nil, wire.ErrMalformed
	}
	gid := binary.BigEndian.Uint64(req)
	if g := c.groups.get(gid); g != nil {
		r, err := g.Report()
		return r.Encode(), err
	}
	if c.HasGroup(gid) {
		return nil, raftgroup.ErrNotOpen
	}
	return raftgroup.Report{}.Encode(), nil
}

func (c *Cluster) askReplica(ctx context.Context, id string, gid uint64) (r raftgroup.Report, err error) {
	b, err := c.Call(ctx, id, rpc.KindReplica, binary.BigEndian.AppendUint64(nil, gid))
	if err != nil {
		return raftgroup.Report{}, err
	}
	err = r.Decode(b)
	return r, err
}

// CanRebuild is nil if the others can bring up this node's replica of a group. Otherwise it says
// what is missing; whoever removed a replica then could remove the last one that knows
// something.
func (c *Cluster) CanRebuild(ctx context.Context, gid uint64) error {
	return c.checkOthers(ctx, gid, c.id, true)
}

// CanDoWithout is nil if a group goes on once a node is no member of it any more. If it leads the
// group now, it can hand over. Those who stay may still be catching up.
func (c *Cluster) CanDoWithout(ctx context.Context, gid uint64, node string) error {
	return c.checkOthers(ctx, gid, node, false)
}

// checkOthers is nil if a group is led and has its majority without a node's replica: those of
// its present voters that are up and whole are enough. Who should vote one day does not count,
// nor does a leader that another node has heard of. The node itself counts among those of whom
// it has to be a majority only if it stays a member.
func (c *Cluster) checkOthers(ctx context.Context, gid uint64, node string, stays bool) error {
	healthy := map[string]bool{}
	var leader string
	var voters []string
	var newest raftgroup.Report
	for _, id := range append(c.Peers(), c.id) {
		if ctx.Err() != nil {
			return ctx.Err()
		}
		if id == node && stays {
			continue
		}
		r, err := c.replicaOf(ctx, id, gid)
		if err != nil || len(r.Voters) == 0 && !r.Healthy {
			continue
		}
		if r.LastIndex() > newest.LastIndex() {
			newest = r
		}
		healthy[id] = r.Healthy
		if r.Healthy && r.Leads {
			leader, voters = id, r.Voters
		}
	}
	if leader == "" && !stays && lacksMajority(newest.Voters, healthy) {
		return ErrNoMajority
	}
	if leader == "" {
		return errors.New("no other node with a whole replica leads the group")
	}
	if !stays {
		voters = slices.DeleteFunc(voters, func(v string) bool { return v == node })
	}
	whole := 0
	for _, v := range voters {
		if healthy[v] {
			whole++
		}
	}
	if need := len(voters)/2 + 1; whole < need {
		return fmt.Errorf("%d other nodes have a whole replica, and a majority of %d is %d", whole, len(voters), need)
	}
	return nil
}

// ErrNoMajority says that the nodes that run cannot elect a leader of a group, however long they wait.
var ErrNoMajority = errors.New("too few of the group's replicas run to elect a leader")

// lacksMajority reports whether the replicas that have answered, healthy or not, are too few. It judges as
// warren recover does, by the voters of the longest log, so that recover accepts a group that it is true of.
// Replicas that are all damaged may look whole to recover, so they count as long as none is healthy.
func lacksMajority(voters []string, healthy map[string]bool) bool {
	running, whole := 0, 0
	for _, v := range voters {
		if is, answered := healthy[v]; answered {
			running++
			if is {
				whole++
			}
		}
	}
	return running <= len(voters)/2 || whole > 0 && whole <= len(voters)/2
}

// Voters are those who vote in a group now, as the leader says, which another node has heard of.
func (c *Cluster) Voters(ctx context.Context, gid uint64, leader string) ([]string, error) {
	r, err := c.replicaOf(ctx, leader, gid)
	if err == nil && !r.Leads {
		err = fmt.Errorf("node %s does not lead the group", leader)
	}
	return r.Voters, err
}

// Votes reports whether any running replica of a group counts a node as a voter. That goes on after the
// metadata have given the node's replica to another one, until the group has followed them.
func (c *Cluster) Votes(ctx context.Context, gid uint64, node string) bool {
	return slices.ContainsFunc(append(c.Peers(), c.id), func(id string) bool {
		r, err := c.replicaOf(ctx, id, gid)
		return err == nil && slices.Contains(r.Voters, node)
	})
}

// HasBegun reports whether a node's replica of a group knows members.
func (c *Cluster) HasBegun(ctx context.Context, id string, gid uint64) bool {
	r, err := c.replicaOf(ctx, id, gid)
	return err == nil && len(r.Voters) > 0
}

// replicaOf is how a node's replica of a group is, this one's included.
func (c *Cluster) replicaOf(ctx context.Context, id string, gid uint64) (raftgroup.Report, error) {
	if id != c.id {
		return c.askReplicaSoon(ctx, id, gid)
	}
	g := c.groups.get(gid)
	if g == nil {
		return raftgroup.Report{}, raftgroup.ErrNotOpen
	}
	return g.Report()
}

func (c *Cluster) askReplicaSoon(ctx context.Context, id string, gid uint64) (raftgroup.Report, error) {
	ctx, cancel := context.WithTimeout(ctx, raftgroup.ReportMax)
	defer cancel()
	return c.askReplica(ctx, id, gid)
}

// Whole reports whether another node's replica of a group may lead it.
func (c *Cluster) Whole(ctx context.Context, id string, gid uint64) bool {
	r, err := c.askReplicaSoon(ctx, id, gid)
	return err == nil && r.Healthy
}

// askTerms is the newest term of a group that any other node knows. Every node
// that this one has ever heard of has to answer, but for those that were removed.
func (c *Cluster) askTerms(ctx context.Context, gid uint64) (term uint64, err error) {
	f := c.identity.Get()
	ids := slices.Concat(f.Founders, slices.Collect(maps.Keys(f.Members)), c.Peers())
	slices.Sort(ids)
	ids = slices.Compact(ids)
	c.learnForgotten(ctx, ids)
	for _, id := range ids {
		if id == c.id || c.addresses.IsForgotten(id) {
			continue
		}
		r, err := c.askReplicaSoon(ctx, id, gid)
		if err != nil {
			return 0, fmt.Errorf("node %s: %w", id, err)
		}
		term = max(term, r.Term)
	}
	return term, nil
}

// learnForgotten forgets those of some nodes that are down, and that a peer has forgotten. The
// metadata say who was removed, and this node may have lost them.
//
// One peer's word is safe: it forgets a node only when the removal is committed, and no removal
// is taken back. So this node would do the same with whole metadata. Terms are asked for afterwards,
// and include all that the others have heard from that node while it was a member.
func (c *Cluster) learnForgotten(ctx context.Context, ids []string) {
	peers := c.Peers()
	for _, id := range ids {
		if id == c.id || slices.Contains(peers, id) || c.HasForgotten(id) {
			continue
		}
		if slices.ContainsFunc(peers, func(peer string) bool { return c.askForgotten(ctx, peer, id) }) {
			c.Forget(id)
		}
	}
}

// askForgotten reports whether a peer says that it has forgotten a node. Older builds do not say.
func (c *Cluster) askForgotten(ctx context.Context, peer, id string) bool {
	ctx, cancel := context.WithTimeout(ctx, raftgroup.ReportMax)
	defer cancel()
	b, err := c.Call(ctx, peer, rpc.KindForgotten, []byte(id))
	d := wire.Decode(b)
	return err == nil && d.Bool() && d.End() == nil
}

// onForgotten answers KindForgotten.
func (c *Cluster) onForgotten(_ context.Context, _ string, id []byte) ([]byte, error) {
	return fields.AppendBool(nil, c.HasForgotten(string(id))), nil
}

// Rebuild notes, durably, that this node's replica of a group is to be rebuilt
// from its peers. The next OpenGroup removes what there is of its log and
// snapshots, and the leader brings it up; no crash on the way ends that.
//
// Why this is safe. The replica may have acknowledged entries that it has no
// more, and others were committed by counting it. Until it has them again it
// does not vote and does not stand, so that every leader is elected by a
// majority of which it is no part; such a majority meets every majority that
// committed something in another replica, which has the entry. It keeps its
// term and its vote. And it is whole again not before it has applied the newest
// entry that a leader had after the rebuild began (Group.refill): all that
// anybody can count it for lies at or below that one. docs/adr has the argument
// in full.
//
// It answers whether the rebuild begins with this: one may have begun before.
func (c *Cluster) Rebuild(gid uint64, why error) (begun bool, err error) {
	begun, err = c.folder().NoteRebuild(gid, why)
	if begun {
		c.log.Warn("rebuilding this replica from its peers", "group", gid, "err", why)
	}
	return begun, err
}
