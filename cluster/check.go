package cluster

import (
	"context"
	"fmt"
	"net"
	"path/filepath"

	"warren/cluster/identity"
	"warren/cluster/member"
	"warren/cluster/raftgroup"
)

// Check returns the error that New or Start would return for cfg, as far as that can be determined without
// locking or writing to the data directory.
func Check(ctx context.Context, cfg Config) error {
	if err := cfg.Validate(); err != nil {
		return fmt.Errorf("cluster config: %w", err)
	}
	if err := identity.Check(cfg.DataDir, cfg.Levels); err != nil {
		return err
	}
	if _, _, err := cfg.checkLogStore(); err != nil && !identity.IsBeingReplaced(cfg.DataDir) {
		return err
	}
	// With a listener on one interface, Advertised only resolves the configured name.
	if _, _, err := member.Advertised(ctx, cfg.Advertise, &net.TCPAddr{IP: net.IPv6loopback}, nil); err != nil {
		return fmt.Errorf("find the advertised address: %w", err)
	}
	return nil
}

// checkLogStore rejects a data directory that another LogStore has written. It returns a group whose log is
// in the WAL, if there is one, and the groups that the WAL must contain.
func (c *Config) checkLogStore() (walGroupDir string, walGroups []uint64, err error) {
	boltGroupDir, walGroupDir, walGroups, err := raftgroup.Folder(filepath.Join(c.DataDir, identity.GroupsDir)).FindLogs()
	switch {
	case err != nil:
	case c.LogStore == LogStoreBolt && walGroupDir != "":
		err = fmt.Errorf("the log of group %s is in %s: start the node with raft.log_store = wal", walGroupDir, filepath.Join(c.DataDir, walDir))
	case c.LogStore != LogStoreBolt && boltGroupDir != "":
		err = fmt.Errorf("%s has a log of its own, %s: start the node with raft.log_store = boltdb", boltGroupDir, raftgroup.LogFile)
	}
	return walGroupDir, walGroups, err
}
