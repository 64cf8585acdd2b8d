// Package settings defines a node's configuration: the Config struct, and a table with one row for each
// configuration key. Parsing, defaults, variables, flags, printing, masking, reloading and the reference page
// are all derived from the rows. The package does not locate or parse configuration files.
package settings

import (
	"io"
	"log/slog"
	"time"

	"warren/auth/oauth"
	"warren/bridge/dial"
	"warren/cluster"
	"warren/cluster/port"
	"warren/frontend"
	"warren/frontend/intercept"
	"warren/internal/budget"
	"warren/internal/tuning"
	"warren/management/api"
	"warren/management/definitions"
	"warren/node/certificate"
	"warren/node/listener"
	"warren/node/logging"
	"warren/node/memory"
	"warren/storage/segment"
	"warren/storage/vfs"
)

// Config is the complete configuration of a node. Default creates it, a Reader modifies it, and Validate
// checks it. Each field's row has its key, its default and its full description.
type Config struct {
	// DataDir holds the node's persistent state.
	DataDir string
	// Name identifies the node to operators. It may change between starts.
	Name string
	// Zone is the failure domain of the node, or "". It may change between starts.
	Zone string
	// HoldFeatureLevel keeps the cluster's feature level from rising until an operator releases it.
	HoldFeatureLevel bool

	// The listen addresses are host:port or :port, separated by commas. An empty one opens no port.
	AMQPListen string
	// HTTPListen serves the web UI, the HTTP API, health checks and metrics. PublicHTTPListen
	// serves the same without metrics, and MetricsListen only health checks and metrics.
	HTTPListen, PublicHTTPListen, MetricsListen string
	// AMQPTLS, HTTPTLS and MetricsTLS are the corresponding TLS listeners.
	AMQPTLS, HTTPTLS, MetricsTLS Secure
	// PprofListen serves Go's profiles, without a login.
	PprofListen string
	// HTTP has the options of the HTTP and metrics ports.
	HTTP listener.HTTPOptions
	// Restrictions limit the requests that are allowed over HTTP.
	Restrictions api.Restrictions
	// ProxyProtocol requires a PROXY protocol header from AMQP clients.
	ProxyProtocol bool
	// These are the other client protocols.
	Stream            Stream
	STOMP             STOMP
	WebSTOMP, WebAMQP WebSocket
	AMQP10            AMQP10
	MQTT              MQTT
	WebMQTT           WebSocket

	Anonymous Anonymous
	// Mechanisms are the SASL mechanisms; none means PLAIN and AMQPLAIN. EXTERNAL takes the user
	// name that Certificates selects from the client's certificate.
	Mechanisms   []string
	Certificates certificate.Naming
	// AuthBackends are tried in order; none means the cluster's own users.
	AuthBackends []AuthStep
	// OAuth, HTTPLogins, LDAPLogins and CachedLogins apply if AuthBackends names them.
	OAuth        oauth.Options
	HTTPLogins   HTTPLogins
	LDAPLogins   LDAPLogins
	CachedLogins CachedLogins

	// ClusterListen is the TCP and UDP port for all traffic between nodes. Other nodes reach it at
	// ClusterAdvertise, or at the host's own address if that is empty.
	ClusterListen, ClusterAdvertise string
	// ClusterName applies until an operator renames the cluster.
	ClusterName string
	// Join lists the cluster addresses of the nodes to contact. It may include the node's own.
	Join []string
	// BootstrapExpect is the number of empty nodes that bootstrap a cluster. With 0, the node only joins.
	BootstrapExpect int
	// Alias is a further name by which commands find the node: the one that RabbitMQ would have. It may be empty.
	Alias string
	// DiscoveryProblem explains why the node cannot find the peers that its configuration asks for, and what to
	// do. If it is set, only a node that already belongs to a cluster starts.
	DiscoveryProblem string
	// ReplaceLost removes a member that is down once a node of the same name has taken over its replicas.
	ReplaceLost bool
	// MoveReplicasAfter is how long a node must be down before its replicas move to other nodes.
	MoveReplicasAfter time.Duration
	cluster.Access
	// Groups is the number of Raft groups for durable queues; see GroupCount.
	Groups int
	// Replicas is the number of replicas of each group in a new cluster: 3, 5, or 0 for the default.
	Replicas int
	// LogStore selects the storage for the Raft logs of these groups: cluster.LogStoreWAL or
	// cluster.LogStoreBolt.
	LogStore string
	// LogFileBytes is the size of the files of cluster.LogStoreWAL; 0 selects the default.
	LogFileBytes uint64
	// LogThread writes the Raft log from a dedicated thread. That does not work with the simulated clock of
	// tests, so it is enabled by the configuration loader and not by Default.
	LogThread bool

	// FrameMax is the largest AMQP frame in bytes, including its header and end, and FirstFrameMax
	// the largest one before a client has logged in.
	FrameMax, FirstFrameMax uint32
	// ChannelMax is the highest channel number of a connection.
	ChannelMax uint16
	// HeartbeatSeconds is proposed to clients; 0 proposes no heartbeats.
	HeartbeatSeconds uint16
	// Labels are product.name, product.version, cluster_tags.* and node_tags.*, for the HTTP API.
	Labels []api.Setting
	// ConnectionMax and NodeChannelMax limit this node's connections and channels. For these and the
	// following limits, 0 means no limit.
	ConnectionMax, NodeChannelMax int
	// Quota limits the cluster's queues and exchanges.
	Quota struct{ Queues, Exchanges int }
	// NoStreams refuses the declaration of new streams.
	NoStreams bool
	// AddressConnectionMax limits the connections from one address, and ConnectionRate the new
	// connections per second.
	AddressConnectionMax, ConnectionRate int
	// ConsumerMax limits the consumers of a channel, and TxMessageMax the publishes of a transaction.
	ConsumerMax, TxMessageMax int
	// Interceptors selects the timestamp and node name that are added to each published message.
	Interceptors intercept.Options
	// HandshakeTimeout is the time that a client has to log in.
	HandshakeTimeout time.Duration
	// Socket has the options of clients' sockets.
	Socket frontend.Socket
	// MaxMessageBytes is the largest message body.
	MaxMessageBytes uint64
	// ConsumerTimeoutMs applies if neither a consumer nor its queue has a timeout; 0 means none.
	ConsumerTimeoutMs uint64

	// MemoryHighWatermark is the memory alarm's threshold as a fraction of TotalMemory.
	// MemoryHighWatermarkBytes replaces it unless it is 0.
	MemoryHighWatermark      float64
	MemoryHighWatermarkBytes uint64
	// TotalMemoryBytes replaces the detected amount of memory, if it is smaller and not 0.
	TotalMemoryBytes uint64
	// DiskFreeLimitBytes is the disk alarm's threshold. If it is 0, DiskFreeLimitMemory applies as a
	// multiple of TotalMemory. If both are 0, the threshold depends on the disk's size.
	DiskFreeLimitBytes  uint64
	DiskFreeLimitMemory float64
	// BallastBytes limits the disk space that is reserved for recovery from a full disk; 0 selects the
	// default, and any other value below 1 MiB reserves none.
	BallastBytes uint64
	// BodyMemoryBytes limits the memory for message bodies of durable queues; see BodyMemory.
	BodyMemoryBytes uint64

	// A new cluster is created with DefaultVHost, and with DefaultUser, who has DefaultPermissions in it.
	DefaultUser, DefaultPass, DefaultVHost string
	DefaultUserTags                        []string
	DefaultPermissions                     Permissions
	// NewVHosts applies to the vhosts that are created through this node.
	NewVHosts NewVHosts
	// Passwords has the hash function and the rule for new passwords.
	Passwords definitions.Passwords
	// LoopbackUsers may log in only from this machine.
	LoopbackUsers []string

	// Events enables the event exchange, in the vhost EventVHost, or in DefaultVHost if that is empty.
	Events     bool
	EventVHost string

	Standby Standby

	// LoadDefinitions is a file or a directory that is imported before the node accepts clients.
	LoadDefinitions string
	// KeepDefaultUser gives a new cluster DefaultUser although it loads definitions.
	KeepDefaultUser bool
	// SkipUnchangedDefinitions skips the import if the cluster's last import used the same files.
	SkipUnchangedDefinitions bool

	// LogFile receives the log, in addition to the console unless NoConsoleLog is set.
	LogFile      string
	NoConsoleLog bool
	// LogLevel is the least severe level that is logged.
	LogLevel slog.Level
	// Log holds the log formats, the file and category levels, and the rotation settings.
	Log logging.Options
	// AuditFile is the path of the audit log. AuditConsole also writes the audit log to the console.
	AuditFile    string
	AuditConsole bool

	// Links limits the hosts and the files that shovels, federation and migrations may use.
	Links dial.Rules
	// LinkTLS holds the default TLS options of those links.
	LinkTLS LinkTLS
	// AMQP10LinkTLS replaces LinkTLS for the AMQP 1.0 ends of shovels.
	AMQP10LinkTLS LinkTLS

	// The remaining fields have no key, and their zero values are valid.

	// ConfigFiles are the files that were read, in order.
	ConfigFiles []string
	// Plugins is the list of enabled plugins. The other fields already include its effect.
	Plugins api.PluginList
	// Reread loads the configuration again, as a restart would.
	Reread func() (Config, error)
	// Unused are the keys that were ignored, and Advice the other warnings about the configuration.
	Unused, Advice []string
	// LogLevelVar is the level of the node's logger, for a command to change.
	LogLevelVar *slog.LevelVar
	// LogPipes is set if the node's logger writes in the background.
	LogPipes LogPipes
	// CPUScarcity, if set, returns 0 while this process has CPU time to spare, and up to 1 as it runs short.
	CPUScarcity func() float64
	// Audit receives the audit log, one line of JSON per Write.
	Audit io.Writer
	// HoldMemory sets the Go runtime's soft memory limit; 0 removes it. The node calls it at startup and when
	// the memory alarm's threshold changes.
	HoldMemory func(bytes uint64)
	// FreeMemory collects garbage and returns it to the operating system. The node calls it above the
	// memory alarm's threshold.
	FreeMemory func()
	// Network replaces the operating system's network, and Files its file system.
	Network port.Network
	Files   vfs.FS
	// Fatal replaces os.Exit after an error such as a failed fsync. If it returns, the node must
	// have no further effect on any other process.
	Fatal func(error)
	// Begun is a hook that is called once, when the node starts looking for its cluster. It receives the
	// function that reloads the configuration, which must not be called concurrently.
	Begun func(reload func(Config))
	// Served is a hook that is called once, when the node starts accepting clients.
	Served func()
	// Waiting is a hook that is called repeatedly while other nodes or DNS hold up the start, with the reason. Its
	// last call has an empty reason.
	Waiting func(reason string)
	// Tuning is for tests.
	Tuning tuning.Tuning
}

// Default returns the configuration of a single node without any settings.
func Default() Config {
	c := Config{Name: "warren", BootstrapExpect: 1, DefaultUserTags: []string{"administrator"}}
	applyDefaults(NewReader(&c).Rows)
	return c
}

const (
	bodyMemoryFloor  = 1 << 20
	unknownWatermark = 2 << 30 // sizes the memory budget if the amount of memory is unknown
	// bodyMemoryCeilingFraction is above the memory alarm's usual threshold, and below the process's limit.
	bodyMemoryCeilingFraction = 0.75
)

// GroupCount returns Groups, or its computed default.
func (c *Config) GroupCount() int {
	if c.Groups > 0 {
		return c.Groups
	}
	return max(2, 2*c.BootstrapExpect)
}

// TotalMemory returns the memory that the node may use, or 0 if that is unknown.
func (c *Config) TotalMemory() uint64 {
	total := memory.Total()
	if c.TotalMemoryBytes > 0 && (total == 0 || c.TotalMemoryBytes < total) {
		return c.TotalMemoryBytes
	}
	return total
}

// BodyMemoryCeiling returns the memory that message bodies may use while they cannot be written to disk. It
// returns 0 if the total memory is unknown; the pager then allows a little more than BodyMemory.
func (c *Config) BodyMemoryCeiling() int64 {
	return int64(bodyMemoryCeilingFraction * float64(c.TotalMemory()))
}

// BodyMemory returns BodyMemoryBytes, or its default at the configured memory high watermark.
func (c *Config) BodyMemory() int64 {
	bytes := int64(c.BodyMemoryBytes)
	if bytes == 0 {
		bytes = segment.CacheOfLimit(budget.New(c.BudgetWatermark()).Account(budget.Bodies).Limit())
	}
	return tuning.Lower(c.Tuning.Limits.BodyMemoryBytes, bytes)
}

// BudgetWatermark returns the memory high watermark in bytes that the memory budget derives from.
func (c *Config) BudgetWatermark() uint64 {
	if c.MemoryHighWatermarkBytes > 0 {
		return c.MemoryHighWatermarkBytes
	}
	if total := c.TotalMemory(); total > 0 {
		return uint64(c.MemoryHighWatermark * float64(total))
	}
	return unknownWatermark
}

// Warnings returns warnings about a cluster port that is not protected by a strong secret.
func (c *Config) Warnings() []string { return c.Access.Warnings(c.ClusterListen) }

// CreatesDefaultUser reports whether a new cluster has DefaultUser. As in RabbitMQ, definitions
// replace that user.
func (c *Config) CreatesDefaultUser() bool { return c.LoadDefinitions == "" || c.KeepDefaultUser }
