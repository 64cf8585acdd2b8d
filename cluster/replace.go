package cluster

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"time"

	"warren/cluster/admission"
	"warren/cluster/identity"
	"warren/cluster/port"
)

// Probe returns the ids of the node at addr and of its cluster; the latter is empty if it has none yet. A node
// that is alone asks as a new node would, so that it learns whether it would be admitted.
func (c *Cluster) Probe(ctx context.Context, addr string) (node, cluster string, err error) {
	id := c.identity
	if !c.HasOtherMembers() {
		id = c.probeIdentity
	}
	conn, w, err := port.DialOnly(ctx, c.cfg.Network, addr, id, c.cfg.secrets(), c.gate)
	switch {
	case err == nil:
		conn.Close()
	case errors.Is(err, port.ErrSelf):
		return c.id, c.ClusterID(), nil
	case errors.Is(err, port.ErrOtherCluster):
		err = nil
	}
	return w.ID, w.ClusterID, err
}

// ClusterID returns the id of this node's cluster, or "" if it has none yet.
func (c *Cluster) ClusterID() string { return c.identity.Get().ClusterID }

// HasOtherMembers reports whether node.json lists other members. It needs no majority.
func (c *Cluster) HasOtherMembers() bool { return len(c.identity.Get().Members) > 0 }

// Replacement asks Replace for a new node in the place of a stopped one.
type Replacement struct {
	// Old is the id of the node to replace.
	Old string
	// Empty states that it holds no messages.
	Empty bool
	// Join is the address of a member of the cluster that the new node joins within JoinTimeout. If it is "",
	// the new node starts as it would in an empty data directory.
	Join        string
	JoinTimeout time.Duration
}

// Replace sets aside the data of the stopped node in cfg.DataDir, which must be its cluster's only member, and
// returns the directory that holds that data. If the new node is not admitted, nothing is changed.
//
// This is safe for Raft because no other node counts on the old node's votes or log, and the new node has a
// new id. The new node is admitted as a non-voter, and opens no group until its identity is in place.
func Replace(ctx context.Context, cfg Config, r Replacement, log *slog.Logger) (previous string, err error) {
	id, err := identity.Open(cfg.DataDir)
	if err != nil {
		return "", err
	}
	defer id.Close()
	if f := id.Get(); f.ID != r.Old || len(f.Members) > 0 { // a node is recorded before it learns that it was admitted
		return "", fmt.Errorf("another node has just joined this node's cluster; %w", identity.ErrNotReplaced)
	}
	files := identity.Replacement{Old: []string{admission.FileName, ackedPeersFile, walDir, identity.HistoryDir}, Empty: r.Empty}
	if r.Join != "" {
		cfg.DataDir = filepath.Join(cfg.DataDir, identity.StagingDir)
		if err := joinAsNewNode(ctx, cfg, r, log); err != nil {
			_ = os.RemoveAll(cfg.DataDir) // the next attempt removes what remains
			return "", fmt.Errorf("%w; %w", err, identity.ErrNotReplaced)
		}
		files.New = []string{admission.FileName, identity.FileName}
	}
	return id.Replace(files)
}

// joinAsNewNode creates an identity in cfg.DataDir, and has it admitted to the cluster at r.Join.
func joinAsNewNode(ctx context.Context, cfg Config, r Replacement, log *slog.Logger) (err error) {
	if err := os.RemoveAll(cfg.DataDir); err != nil {
		return err
	}
	cfg.Join, cfg.BootstrapExpect, cfg.LogStore = []string{r.Join}, 0, LogStoreBolt // boltdb creates no files until a group opens
	c, err := New(cfg, log)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, c.Close(ctx)) }()
	c.Handle(discardFrames{})
	if err := c.Start(ctx); err != nil {
		return err
	}
	waitCtx, cancel := context.WithTimeout(ctx, r.JoinTimeout)
	defer cancel()
	if _, err := c.WaitFormed(waitCtx); errors.Is(err, context.DeadlineExceeded) {
		return fmt.Errorf("the cluster at %s did not admit this node within %s: check that a majority of its nodes is running, and run start_app on a node after stop_app",
			r.Join, r.JoinTimeout.Round(time.Second))
	} else if err != nil {
		return err
	}
	// The join address is not in the configuration, so node.json must suffice to find the cluster.
	for _, m := range c.Members() {
		if m.ClusterID == c.ClusterID() && m.ID != c.id {
			c.addresses.Hint(m.ID, m.Addr)
			err = errors.Join(err, c.SaveAddress(m.ID))
		}
	}
	if err == nil && !c.HasOtherMembers() {
		err = fmt.Errorf("the node at %s stopped during the join", r.Join)
	}
	return err
}

// discardFrames is the lane handler of a node that runs no broker.
type discardFrames struct{}

func (discardFrames) PeerUp(string)        {}
func (discardFrames) PeerDown(string)      {}
func (discardFrames) Frame(string, []byte) {}
