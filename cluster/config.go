package cluster

import (
	"context"
	"errors"
	"fmt"
	"math"
	"net"
	"time"

	"warren/cluster/identity"
	"warren/cluster/member"
	"warren/cluster/port"
	"warren/cluster/transport"
	"warren/internal/budget"
	"warren/internal/tuning"
	"warren/storage/background"
	"warren/storage/raftlog"
	"warren/storage/vfs"
)

// Config configures a Cluster.
type Config struct {
	// DataDir is the node's data directory; one process at a time may use it.
	DataDir string
	// Name is the display name, up to 128 bytes. Default: the node's id.
	Name string
	// Zone is announced to the other nodes, up to 63 bytes. It may be empty.
	Zone string
	// Listen is the cluster port, TCP and UDP, as host:port. An empty host is
	// every address, port 0 any free port. Default: :25672.
	Listen string
	// Advertise is where other nodes reach Listen, as host or host:port. Default:
	// Listen, with an address of this host in place of an empty one.
	Advertise string
	// Join lists addresses, as host:port, where other nodes may be found. Names are resolved again for each
	// attempt. The node's own address may be included.
	Join []string
	// Recognize briefly describes the service at a Join address that accepts connections but is not a cluster
	// port, and which address to use instead. It returns "" for an unknown service, and may connect to the
	// address. Default: always "".
	Recognize func(ctx context.Context, addr string) string
	// BootstrapExpect is the number of fresh nodes that bootstrap a new cluster together, at most 255. With 0
	// or 1, a fresh node with a join list waits to be admitted, and one without bootstraps its own cluster.
	BootstrapExpect int
	// Levels bounds the feature levels of the data directory and of the other members. Default: none are checked.
	Levels identity.Levels
	// CheckPeers is the member.PeerCheck of a node without a cluster, including the one that Replace creates. It can
	// call the peers through c. Default: accepts all.
	CheckPeers func(ctx context.Context, c *Cluster, running []member.Member) error
	// Version and HoldsLevel are announced to the other nodes, for display.
	Version    string
	HoldsLevel bool
	Access
	// HeartbeatTimeout is Raft's heartbeat, election and leader lease timeout. The duration of a lease and
	// the wait for a silent leader are fractions of it (transport.VotePromise). Default: 2 s.
	HeartbeatTimeout time.Duration
	// LogCacheBytes is the size of each group's cache of recent entries. The groups of a WAL share 16 times
	// as much. Default: 1 MiB.
	LogCacheBytes int64
	// LogMemory, if set, counts and limits the entries in memory: the WAL's cache, which uses at most half,
	// and the entries that wait to be applied.
	LogMemory *budget.Account
	// LogStore selects the store for the entries of all groups except the metadata group: LogStoreWAL or
	// LogStoreBolt. It cannot change while such groups exist. Default: LogStoreWAL.
	LogStore string
	// LogFileBytes is the size of the WAL's files. Default: raftlog.FileBytesFor the disk.
	LogFileBytes int64
	// FetchBytesPerSecond limits the rate at which this node fetches or serves snapshot files. Default: 64
	// MiB. A leader adds twice the rate at which the group replicates.
	FetchBytesPerSecond int64
	// Network connects the nodes. Default: the operating system's.
	Network port.Network
	// Files is the file system for logs, snapshots and messages. Bolt files, which are memory-mapped, the
	// identity and other small files always use the operating system's. Default: vfs.OS.
	Files vfs.FS
	// Background paces the I/O on Files that no client waits for. Default: one that paces nothing.
	Background *background.Scheduler
	// DiskSpace returns the free bytes and the size of the disk of DataDir. By default, it has room.
	DiskSpace func() (free, size int64)
	// LogThread makes a dedicated thread write the WAL; see vfs.Syncer.
	LogThread bool
	// Fatal exits the process after an error such as a failed fsync, when continuing would violate
	// durability. It must not return. Default: panic.
	Fatal func(error)
	// Stalls, if set, tracks the writes that wait for the disk. Default: such a write is fatal after 5 s.
	Stalls *raftlog.Stalls
	// Tuning is for tests. Default: the zero value.
	Tuning tuning.Tuning
}

// Values of Config.LogStore.
const (
	LogStoreWAL  = "wal"    // one log for all groups, so that concurrent writes share a sync
	LogStoreBolt = "boltdb" // one raft-boltdb file per group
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
	if c.DiskSpace == nil {
		c.DiskSpace = func() (free, size int64) { return math.MaxInt64 / 2, math.MaxInt64 / 2 }
	}
	if c.Background == nil {
		c.Background = background.New(c.Files)
	}
	if c.Recognize == nil {
		c.Recognize = func(context.Context, string) string { return "" }
	}
	if c.CheckPeers == nil {
		c.CheckPeers = func(context.Context, *Cluster, []member.Member) error { return nil }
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
	if c.BootstrapExpect < 0 || c.BootstrapExpect >= member.InitialMembersMax {
		errs = append(errs, fmt.Errorf("bootstrap expect: %d is not in 0..%d", c.BootstrapExpect, member.InitialMembersMax-1))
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

const defaultFetchBytesPerSecond = 64 << 20
