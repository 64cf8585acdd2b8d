package cluster

import (
	"context"
	"errors"
	"fmt"
	"net"
	"time"

	"warren/cluster/member"
	"warren/cluster/port"
	"warren/cluster/transport"
	"warren/internal/budget"
	"warren/internal/tuning"
	"warren/storage/vfs"
)

// Config is what a node's cluster side needs to know.
type Config struct {
	// DataDir is the node's data directory; one process at a time may use it.
	DataDir string
	// Name is shown to people; up to 128 bytes. Default: the node's id.
	Name string
	// Listen is the cluster port, TCP and UDP, as host:port. An empty host is
	// every address, port 0 any free port. Default: :25672.
	Listen string
	// Advertise is where other nodes reach Listen, as host or host:port. Default:
	// Listen, with an address of this host in place of an empty one.
	Advertise string
	// Join lists addresses, as host:port, where other nodes may be found. Names
	// are resolved anew at each try; the node's own address does no harm.
	Join []string
	// Recognize says in a few words what listens at an address of Join that takes
	// connections and is no cluster port, and what to give instead; "" if it does not
	// know. It may connect to the address. Default: it never knows.
	Recognize func(ctx context.Context, addr string) string
	// BootstrapExpect is how many fresh nodes found a new cluster together. With
	// 0 or 1, a fresh node with a join list waits to be let in, and one without
	// founds a cluster of its own. At most 255.
	BootstrapExpect int
	// Level is the newest feature level that the node's build knows. With more than that in
	// use it neither opens a data directory nor is let into a cluster. Default: 0, it does
	// not say.
	Level int
	// ShortLeases is the feature level from which on no leader's lease lasts longer than
	// this build's, so that voters keep their votes for less. Default: 0, there is none.
	ShortLeases int
	// Stamps is the feature level from which on all nodes read stamps (transport.Pacer.Stamp). Default: 0, there is none.
	Stamps int
	Access
	// HeartbeatTimeout is Raft's heartbeat, election and leader lease timeout. What
	// lasts less, a lease and the wait for a silent leader, is a part of it
	// (transport.VotePromise). Default: 2 s.
	HeartbeatTimeout time.Duration
	// LogCacheBytes is how much of its newest log each group keeps in memory; the
	// groups of a WAL share 16 times as much. Default: 1 MiB.
	LogCacheBytes int64
	// LogMemory, if set, counts and limits the entries in memory: the WAL's cache, which takes half of it
	// at most, and those that wait to be applied.
	LogMemory *budget.Account
	// LogStore is where the entries of groups are, but for the metadata group's:
	// LogStoreWAL or LogStoreBolt. It cannot change while there are any. Default:
	// LogStoreWAL.
	LogStore string
	// FetchBytesPerSecond is how much of snapshots' files this node gets from others
	// or gives to them in a second. Default: 64 MiB.
	FetchBytesPerSecond int64
	// Retains, if set, reports whether a group's state keeps all that is written to it. The snapshots of
	// such a group exceed FetchBytesPerSecond as far as a follower needs to catch up.
	Retains func(gid uint64) bool
	// Network is how nodes reach each other. Default: the operating system's.
	Network port.Network
	// Files is where logs, snapshots and messages are. What groups have in a bolt file, the
	// identity and other small files are the operating system's in any case, for bolt maps
	// its file into memory. Default: vfs.OS.
	Files vfs.FS
	// LogThread has a thread of its own write the WAL; see vfs.Syncer.
	LogThread bool
	// Fatal ends the process after a failed fsync and the like: to go on would
	// break promises. It must not return. Default: panic.
	Fatal func(error)
	// Tuning is for tests. Default: the zero value.
	Tuning tuning.Tuning
}

// Values of Config.LogStore.
const (
	LogStoreWAL  = "wal"    // one log of all groups: one sync for whatever they store at a time
	LogStoreBolt = "boltdb" // a raft-boltdb file for each
)

const (
	defaultListen        = ":25672"
	defaultHeartbeat     = 2 * time.Second
	heartbeatMin         = 50 * time.Millisecond
	defaultLogCacheBytes = 1 << 20
)

// Validate checks the configuration and fills in the defaults.
func (c *Config) Validate() error {
	if c.Listen == "" {
		c.Listen = defaultListen
	}
	if c.HeartbeatTimeout == 0 {
		c.HeartbeatTimeout = defaultHeartbeat
	}
	if c.LogCacheBytes == 0 {
		c.LogCacheBytes = defaultLogCacheBytes
	}
	if c.FetchBytesPerSecond == 0 {
		c.FetchBytesPerSecond = defaultFetchBytesPerSecond
	}
	if c.LogStore == "" {
		c.LogStore = LogStoreWAL
	}
	if c.Network == nil {
		c.Network = port.System{}
	}
	if c.Files == nil {
		c.Files = vfs.OS{}
	}
	if c.Recognize == nil {
		c.Recognize = func(context.Context, string) string { return "" }
	}
	if c.Fatal == nil {
		c.Fatal = func(err error) { panic(err) }
	}
	var errs []error
	if c.DataDir == "" {
		errs = append(errs, errors.New("data directory: not set"))
	}
	if len(c.Name) > member.NameBytesMax {
		errs = append(errs, fmt.Errorf("name: %d bytes long, the limit is %d", len(c.Name), member.NameBytesMax))
	}
	if len(c.Advertise) > port.AddrBytesMax {
		errs = append(errs, fmt.Errorf("advertised address: %d bytes long, the limit is %d", len(c.Advertise), port.AddrBytesMax))
	}
	for _, addr := range append([]string{c.Listen}, c.Join...) {
		if _, _, err := net.SplitHostPort(addr); err != nil {
			errs = append(errs, fmt.Errorf("address %q: %w", addr, err))
		}
	}
	if c.BootstrapExpect < 0 || c.BootstrapExpect >= member.FoundersMax {
		errs = append(errs, fmt.Errorf("bootstrap expect: %d is not in 0..%d", c.BootstrapExpect, member.FoundersMax-1))
	}
	errs = append(errs, c.Access.Validate())
	if c.LogStore != LogStoreWAL && c.LogStore != LogStoreBolt {
		errs = append(errs, fmt.Errorf("log store %q: must be %s or %s", c.LogStore, LogStoreWAL, LogStoreBolt))
	}
	if c.FetchBytesPerSecond < transport.FetchBytesMax {
		errs = append(errs, fmt.Errorf("fetch rate: %d bytes per second, the minimum is %d", c.FetchBytesPerSecond, transport.FetchBytesMax))
	}
	if c.HeartbeatTimeout < heartbeatMin {
		errs = append(errs, fmt.Errorf("heartbeat timeout: %s, the minimum is %s", c.HeartbeatTimeout, heartbeatMin))
	}
	return errors.Join(errs...)
}

// defaultFetchBytesPerSecond is Config.PullBytesPerSecond's.
const defaultFetchBytesPerSecond = 64 << 20
