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

// Survivor is a node of a cluster that has lost too many others to go on. It is looked at and changed while
// it is stopped.
type Survivor struct{ node *Cluster }

// Survive opens the data directory of a node that is stopped. Close is needed.
func Survive(dir string, fatal func(error), log *slog.Logger) (Survivor, error) {
	if _, err := os.Stat(filepath.Join(dir, identity.FileName)); err != nil { // New would begin one
		return Survivor{}, fmt.Errorf("%s is not the data directory of a node: %w", dir, err)
	}
	cfg := Config{DataDir: dir, LogStore: LogStoreWAL, Fatal: fatal}
	if _, err := os.Stat(filepath.Join(dir, walDir)); errors.Is(err, os.ErrNotExist) { // whoever writes there has it from the start
		cfg.LogStore = LogStoreBolt
	}
	c, err := New(cfg, log)
	return Survivor{c}, err
}

// Close lets the node be started.
func (s Survivor) Close(ctx context.Context) error { return s.node.Close(ctx) }

// Identity is what the node knows of itself and the others.
func (s Survivor) Identity() *identity.File { return s.node.identity.Get() }

// Standings are how far its replicas are, the metadata's first.
func (s Survivor) Standings() (all []raftgroup.Standing, err error) {
	stored, err := s.node.StoredGroups()
	if err != nil {
		return nil, err
	}
	for _, gid := range stored {
		if !s.node.HasGroup(gid) {
			continue
		}
		state, err := s.node.folder().Standing(s.node.environment(), gid, gid == 0, s.node.log)
		if err != nil {
			return nil, fmt.Errorf("inspect group %d: %w", gid, err)
		}
		all = append(all, state)
	}
	return all, nil
}

// Replay has a Machine apply all that the node has of the metadata.
func (s Survivor) Replay(m raftgroup.Machine) error {
	return s.node.folder().Replay(s.node.environment(), 0, true, m, s.node.log)
}

// Next is how a survivor goes on.
type Next struct {
	Alone       []raftgroup.Standing // groups that it leads without the others
	Gone        []uint64             // groups that begin again without anything
	Term        uint64               // newer than all that were
	Incarnation uint32               // of the cluster: only nodes of the same one talk to each other
	Lost        []string             // who is no member any more
}

// metadataPadding is how many entries of the metadata the lost nodes can have had that no survivor has heard of.
const metadataPadding = 1 << 12

// GoOn changes the data directory. The groups come first: a node that is stopped in between has its former
// members as before, and the same call finishes the work.
func (s Survivor) GoOn(n Next) error {
	for _, g := range n.Alone {
		padding := 0
		if g.Group == 0 {
			padding = metadataPadding
		}
		if err := s.node.folder().GoOnAlone(s.node.environment(), g, g.Group == 0, n.Term, padding, s.node.log); err != nil {
			return fmt.Errorf("recover group %d: %w", g.Group, err)
		}
	}
	for _, gid := range n.Gone {
		if err := s.node.folder().Renew(s.node.environment(), gid, n.Term, s.node.log); err != nil {
			return fmt.Errorf("recreate group %d: %w", gid, err)
		}
	}
	return s.node.identity.Update(func(f *identity.File) bool {
		f.Incarnation, f.Founded = n.Incarnation, true
		members := map[string]string{}
		for id, at := range f.Members {
			if !slices.Contains(n.Lost, id) {
				members[id] = at
			}
		}
		f.Members = members
		return true
	})
}
