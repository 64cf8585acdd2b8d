package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"slices"

	"warren/cluster/identity"
	"warren/cluster/raftgroup"
)

// Survivor is a stopped node of a cluster that has lost too many nodes to continue. It is used to inspect and
// recover the node's data directory.
type Survivor struct{ node *Cluster }

// OpenSurvivor opens the data directory of a stopped node. The caller must call Close.
func OpenSurvivor(dir string, fatal func(error), log *slog.Logger) (Survivor, error) {
	if _, err := os.Stat(filepath.Join(dir, identity.FileName)); err != nil { // New would create one
		return Survivor{}, fmt.Errorf("%s is not the data directory of a node: %w", dir, err)
	}
	cfg := Config{DataDir: dir, LogStore: LogStoreWAL, Fatal: fatal}
	if _, err := os.Stat(filepath.Join(dir, walDir)); errors.Is(err, os.ErrNotExist) { // a node that uses the WAL creates it at its first start
		cfg.LogStore = LogStoreBolt
	}
	c, err := New(cfg, log)
	return Survivor{c}, err
}

// Close unlocks the data directory.
func (s Survivor) Close(ctx context.Context) error { return s.node.Close(ctx) }

// Identity returns the content of the node's node.json.
func (s Survivor) Identity() *identity.File { return s.node.identity.Get() }

// ReplicaStates returns the state of the node's replicas, the metadata group's first.
func (s Survivor) ReplicaStates() (states []raftgroup.ReplicaState, err error) {
	stored, err := s.node.StoredGroups()
	if err != nil {
		return nil, err
	}
	for _, gid := range stored {
		if !s.node.HasGroup(gid) {
			continue
		}
		state, err := s.node.folder().Inspect(s.node.environment(), gid, gid == 0, s.node.log)
		if err != nil {
			return nil, fmt.Errorf("inspect group %d: %w", gid, err)
		}
		states = append(states, state)
	}
	return states, nil
}

// Replay applies the node's entire metadata log to m.
func (s Survivor) Replay(m raftgroup.Machine) error {
	return s.node.folder().Replay(s.node.environment(), 0, true, m, s.node.log)
}

// RecoveryPlan describes the changes that let a surviving node run without the lost nodes.
type RecoveryPlan struct {
	SoleMember  []raftgroup.ReplicaState // groups of which the survivor becomes the only member
	Recreate    []uint64                 // groups that restart empty
	Term        uint64                   // newer than any earlier term
	Incarnation uint32                   // the cluster's new incarnation; only nodes with the same one communicate
	Lost        []string                 // the nodes that are no longer members
}

// metadataPadding is the number of indexes that a recovery skips in the metadata log, because the lost nodes
// may have used them for entries that no survivor has.
const metadataPadding = 1 << 12

// Recover applies a plan to the data directory. The groups are changed before node.json, so after an
// interruption the node still has its former members, and repeating the call finishes the work.
func (s Survivor) Recover(plan RecoveryPlan) error {
	for _, g := range plan.SoleMember {
		padding := 0
		if g.Group == 0 {
			padding = metadataPadding
		}
		if err := s.node.folder().ForceSingleMember(s.node.environment(), g, g.Group == 0, plan.Term, padding, s.node.log); err != nil {
			return fmt.Errorf("recover group %d: %w", g.Group, err)
		}
	}
	for _, gid := range plan.Recreate {
		if err := s.node.folder().Recreate(s.node.environment(), gid, plan.Term, s.node.log); err != nil {
			return fmt.Errorf("recreate group %d: %w", gid, err)
		}
	}
	return s.node.identity.Update(func(f *identity.File) bool {
		f.Incarnation, f.Bootstrapped = plan.Incarnation, true
		members := map[string]string{}
		for id, addr := range f.Members {
			if !slices.Contains(plan.Lost, id) {
				members[id] = addr
			}
		}
		f.Members = members
		return true
	})
}
