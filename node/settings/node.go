package settings

import (
	"errors"
	"fmt"
	"net"
	"os"
	"slices"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/internal/textfile"
	"warren/internal/typed"
	"warren/management/api"
	"warren/mq"
)

// LegacyPrefix is the key prefix of the single management listener of RabbitMQ before 3.7.9. The loader
// translates these keys once it knows whether that listener uses TLS.
const LegacyPrefix = "management.listener."

func (r *Reader) nodeRows(c *Config) []Row {
	return []Row{
		{Key: "data_dir", Value: text(&c.DataDir), Default: "warren-data/server", Example: "/var/lib/warren",
			Env: "WARREN_DATA_DIR", Flag: "data-dir", Help: "data `directory` of the node",
			Text: "The data directory, which is created if it is missing. Its file system must support hard links. In the container image, use the flag or the variable: the key has no effect there."},
		{Key: "node_name", Value: text(&c.Name), Unset: "`warren@` and the short host name", Example: "warren@a",
			Env: "WARREN_NAME", Flag: "name", Help: "`name` of the node (default warren@HOSTNAME)",
			Text: "The name of the node, up to 128 letters, digits and `@ . _ -`. It can change between restarts."},
		{Key: "node.zone", Value: text(&c.Zone), Unset: "no zone", Example: "eu-west-1a",
			Env: "WARREN_ZONE", Flag: "zone", Help: "availability `zone` or rack of the node (default none)",
			Text: "The [zone](../operate/replication.md#survive-a-zone) of the node, up to 63 letters, digits and `. _ -`. With three or more zones, the cluster survives the loss of any one. It can change between restarts."},
		{Key: "hold_feature_level", Env: "WARREN_HOLD_FEATURE_LEVEL", Value: boolean(&c.HoldFeatureLevel), Default: "false", Example: "true",
			Text: "Keeps the [way back](../operate/upgrading.md#downgrading) open after each upgrade, until `warren ctl release_feature_level`."},
		{Key: "listeners.tcp", Value: noneValue(&c.AMQPListen, "; set an address with listeners.tcp.default"), Example: "none",
			Text: "The only value is `none`, which disables AMQP without TLS."},
		// In a file, default is one of these names. The variable and the flag replace all addresses.
		{Key: "listeners.tcp.NAME", Value: r.addressListValue("listeners.tcp", &c.AMQPListen), Example: "5673",
			Text: "A port or address for AMQP without TLS. There can be any number of them. If a file sets any, port 5672 is opened only if it is listed. `unix:/run/warren/amqp.sock:0` is a Unix socket, whose clients count as local."},
		{Key: "listeners.tcp.default", Value: addressValue(&c.AMQPListen), Default: ":5672", Example: "127.0.0.1:5673",
			Env: "WARREN_AMQP_LISTEN", Flag: "amqp-listen", Help: "`address` for AMQP clients",
			Text: "The port or address for AMQP without TLS, or `none`. Separate several addresses with commas."},
		{Key: "management.tcp.listen", Value: addressValue(&c.HTTPListen), Default: ":15672", Example: "127.0.0.1:15672",
			Env: "WARREN_HTTP_LISTEN", Flag: "http-listen", Help: "`address` for the web UI, the HTTP API, health checks and metrics; none disables it",
			Text: "The address of the management port, or `none`. The port serves the web UI, the HTTP API, health checks and metrics. If only a TLS management port is configured, this port listens on loopback, where `warren ctl` needs it."},
		{Key: "management.tcp.port", Value: portValue(&c.HTTPListen), Default: "15672", Example: "8080",
			Text: "Sets only the port of `management.tcp.listen`."},
		{Key: "management.tcp.ip", Value: hostValue(&c.HTTPListen, "15672"), Unset: "all interfaces", Example: "127.0.0.1",
			Text: "Sets only the IP address of `management.tcp.listen`."},
		r.httpListenerRow("management.listeners.tcp", "15673", "for the web UI and the HTTP API without TLS"),
		r.httpListenerRow("management.listeners.ssl", "15675", "for the web UI and the HTTP API over TLS"),
		r.httpListenerRow("prometheus.listeners.tcp", "15693", "for metrics without TLS"),
		r.httpListenerRow("prometheus.listeners.ssl", "15694", "for metrics over TLS"),
		{Key: "management.listener.port", Value: validateOnly(parseText), Example: "8080",
			Text: "RabbitMQ's legacy form of `management.tcp.port`. If a file has both forms of a key, the current form applies."},
		{Key: "management.listener.ip", Value: validateOnly(parseText), Example: "127.0.0.1",
			Text: "The legacy form of `management.tcp.ip`."},
		{Key: "management.public.listen", Value: addressValue(&c.PublicHTTPListen).printIfSet(), Example: "127.0.0.1:15673",
			Text: "An additional address for the web UI and the HTTP API, for use behind a [reverse proxy](../operate/proxies.md). It serves no metrics, and none of its clients is treated as local."},
		{Key: "prometheus.tcp.listen", Value: addressValue(&c.MetricsListen), Default: ":15692", Example: "127.0.0.1:15692",
			Env: "WARREN_METRICS_LISTEN", Flag: "metrics-listen", Help: "`address` for metrics and health checks only; none disables it",
			Text: "The address of the metrics port, or `none`. The port serves only metrics and health checks. If another process uses the port, the node starts without it."},
		{Key: "prometheus.tcp.listener", Value: addressValue(&c.MetricsListen).neverPrint(), Example: "none",
			Text: "RabbitMQ's key for `prometheus.tcp.listen`."},
		{Key: "prometheus.tcp.port", Value: portValue(&c.MetricsListen), Default: "15692", Example: "9419",
			Text: "Sets only the port of `prometheus.tcp.listen`."},
		{Key: "prometheus.tcp.ip", Value: hostValue(&c.MetricsListen, "15692"), Unset: "all interfaces", Example: "127.0.0.1",
			Text: "Sets only the IP address of `prometheus.tcp.listen`."},
		{Key: "pprof.listen", Value: addressValue(&c.PprofListen), Example: "127.0.0.1:6060",
			Env: "WARREN_PPROF_LISTEN", Flag: "pprof-listen", Help: "`address` for Go's profiling endpoints, which are unauthenticated (default disabled)",
			Text: "The address for Go's profiling endpoints. They need no login, so keep the address on loopback."},
		{Key: "product.name", Value: labelValue(c, "product.name"), Effect: OnReload, Example: "Acme",
			Text: "The product name and version that `/api/overview` reports."},
		{Key: "product.version", Value: labelValue(c, "product.version"), Effect: OnReload, Example: "Acme",
			Text: "The product name and version that `/api/overview` reports."},
		{Key: "node_tags.NAME", Value: labelsValue(c, "node_tags."), Effect: OnReload, Example: "eu-west-1a",
			Text: "A label of this node in `/api/overview`."},
	}
}

// httpListenerRow returns the row for a list of addresses, which the loader combines with the port's other keys.
func (r *Reader) httpListenerRow(list, example, purpose string) Row {
	addresses := namedSetter(nil, func(name, text string) error {
		r.putListEntry(list, name, parseAddress(text))
		return nil
	})
	return Row{Key: list + ".NAME", Value: addresses, Example: example,
		Text: "A port or address " + purpose + ". There can be any number of them. If a file sets any, the default port is opened only if it is listed."}
}

func clusterRows(c *Config) []Row {
	return []Row{
		{Key: "cluster_name", Env: "WARREN_CLUSTER_NAME", Value: text(&c.ClusterName), Effect: OnReload, Default: DefaultClusterName, Example: "production",
			Text: "The cluster name that clients and metrics show. It applies until an operator runs `warren ctl set_cluster_name`. Over AMQP, the cluster's ID is appended to the default."},
		{Key: "cluster_tags.NAME", Value: labelsValue(c, "cluster_tags."), Effect: OnReload, Example: "eu-west-1",
			Text: "A label of the cluster in `/api/overview`. Labels are not replicated, so set them on all nodes."},
		{Key: "cluster.listen", Value: addressValue(&c.ClusterListen).printAs(c.ClusterListen), Default: ":25672", Example: "10.0.0.1:25672",
			Env: "WARREN_CLUSTER_LISTEN", Flag: "cluster-listen", Help: "`address` for traffic between nodes, TCP and UDP",
			Text: "The address of the cluster port, which carries all traffic between nodes over TCP and UDP."},
		{Key: "distribution.listener.interface", Value: validateOnly(parseIP), Unset: "all interfaces", Example: "10.0.0.1",
			Text: "The IP address of the cluster port, unless `cluster.listen` names one."},
		{Key: "cluster.advertise", Value: text(&c.ClusterAdvertise), Unset: "`cluster.listen`, with the host's IP address if it names none", Example: "10.0.0.1:25672",
			Env: "WARREN_CLUSTER_ADVERTISE", Flag: "cluster-advertise", Help: "`host:port` at which other nodes reach this node's cluster port",
			Text: "The address at which other nodes reach this node's cluster port."},
		{Key: "cluster.replace_lost", Env: "WARREN_REPLACE_LOST", Value: choice(&c.ReplaceLost, "auto manual", true, false), Effect: OnReload, Default: "manual", Example: "auto",
			Text: "A new node takes over the replicas of a member of the same name that is down. With `auto`, that member is then removed, once it has been down for 30 seconds. With `manual`, an operator runs `warren ctl forget_cluster_node`."},
		{Key: "cluster.move_replicas_after", Env: "WARREN_MOVE_REPLICAS_AFTER", Value: durationValue(&c.MoveReplicasAfter), Effect: OnReload, Default: "10m", Example: "1h",
			Text: "How long a node must be down before its replicas move to other nodes. The metadata leader's value applies, so set it on all nodes."},
		{Key: "raft.log_thread", Value: boolean(&c.LogThread).printWhen(!c.LogThread), Unset: "enabled", Example: "false",
			Text: "On Linux, writes the Raft log from a dedicated thread, which saves CPU time. Durability is the same either way."},
		{Key: "raft.log_file_size", Env: "WARREN_RAFT_LOG_FILE_SIZE", Value: sizeValue(&c.LogFileBytes).printIfSet(), Unset: "64 MiB or 1/128 of the disk, whichever is smaller", Example: "4MiB",
			Text: "The size of each file of the `wal` log, from 4 MiB to 64 MiB. A node allocates at least two. Small files suit tests: they leave less space in reserve for a full disk."},
		{Key: "raft.log_store", Value: text(&c.LogStore), Default: "wal", Example: "boltdb",
			Env: "WARREN_RAFT_LOG_STORE", Flag: "raft-log-store", Help: "storage `type` of the Raft logs: wal (one log per node) or boltdb (one file per Raft group) (default wal)",
			Text: "The storage of the Raft logs of durable queues: `wal`, one log for all of the node's groups, or `boltdb`, one file per group. It cannot be changed once the node has such logs."},
	}
}

// FormationNodes is the key of the peer list in RabbitMQ's classic_config.
const FormationNodes = "cluster_formation.classic_config.nodes"

func (r *Reader) formationRows(c *Config) []Row {
	return []Row{
		{Key: "cluster.join", Value: commaList(&c.Join), Example: "a:25672,b:25672,c:25672",
			Env: "WARREN_JOIN", Flag: "join", Help: "cluster addresses of the nodes to contact, as `host:port,...`",
			Text: "The cluster addresses of the nodes to contact, separated by commas. The list may include the node's own address. If it is set, the `cluster_formation` keys have no effect."},
		{Key: "cluster.bootstrap_expect", Value: integer(&c.BootstrapExpect, 31), Effect: AtBootstrap, Unset: "1, or 0 with `cluster.join`", Example: "3",
			Env: "WARREN_BOOTSTRAP_EXPECT", Flag: "bootstrap-expect", Help: "bootstrap a new cluster when `N` empty nodes have found each other; with 0, the node only joins an existing cluster (default 1, or 0 with --join)",
			Text: "The number of initial nodes, up to 64. A new cluster is bootstrapped when this many empty nodes have found each other. With 0, the node only joins an existing cluster."},
		{Key: "cluster.groups", Env: "WARREN_GROUPS", Value: integer(&c.Groups, 31), Effect: AtBootstrap, Unset: "two per node, up to 64", Example: "8",
			Text: "A fixed number of Raft groups for durable queues, up to 1024. Without this key, groups are added as the cluster grows."},
		{Key: "cluster.replicas", Value: parsedValue(&c.Replicas, meta.ParseReplicaCount).printWhen(c.Replicas != 0), Effect: AtBootstrap,
			Unset: "5 with five or more initial nodes, otherwise 3", Example: "5",
			Env: "WARREN_REPLICAS", Flag: "replicas", Help: "`number` of replicas of each queue in a new cluster, 3 or 5 (default 5 with five or more initial nodes, otherwise 3)",
			Text: "The number of [replicas](../operate/replication.md) of each durable queue and stream: 3 or 5. In an existing cluster, use `warren ctl set_replicas`."},
		{Key: "cluster_formation.peer_discovery_backend", Value: validateOnly(parseText), Default: "classic_config", Example: "dns",
			Text: "How the node finds its peers: `classic_config`, `dns` or `k8s` (also `kubernetes`). With any other backend, a new node refuses to start unless `cluster.join` is set. `k8s` resolves the headless service in the pod's host name and does not use the Kubernetes API, so the service needs `publishNotReadyAddresses`."},
		{Key: "cluster_formation.classic_config.nodes.N", Value: listValue(r, FormationNodes, new([]string), parseText), Example: "rabbit@host1",
			Text: "A peer for `classic_config`; only the host is used. The cluster is bootstrapped when as many empty nodes as are listed have found each other."},
		{Key: "cluster_formation.dns.hostname", Value: validateOnly(parseText), Example: "warren.example.com",
			Text: "The DNS name whose addresses are the peers, for `dns`."},
		{Key: "cluster_formation.target_cluster_size_hint", Value: validateOnly(parsePositive), Effect: AtBootstrap, Example: "3",
			Text: "The number of initial nodes. Without it, a node that uses `dns` or `k8s` only joins an existing cluster. With `k8s` and 1, the pod whose name ends in `-0` bootstraps the cluster. With `classic_config`, it applies if it exceeds the number of listed nodes."},
	}
}

func secretRows(c *Config) []Row {
	secret := parsedValue(&c.Secret, func(v string) ([]byte, error) { return []byte(v), nil }).printAs(string(c.Secret)).secret().printWhen(len(c.Secret) > 0)
	return []Row{
		{Key: "cluster.secret", Env: "WARREN_SECRET", Value: secret, Unset: "the Erlang cookie, if a variable sets one", Example: "9f8c1d7e5b3a2c4d6e8f0a1b",
			Text: "The [cluster secret](../security/cluster-secret.md), at least 16 bytes and the same on all nodes. It encrypts and authenticates the traffic between nodes."},
		{Key: "cluster.secret_file", Value: fromFile(secret), Example: "/etc/warren/secret",
			Env: "WARREN_SECRET_FILE", Flag: "secret-file", Help: "`file` with the cluster secret, which encrypts and authenticates traffic between nodes",
			Text: "A file that contains the cluster secret."},
		{Key: "cluster.previous_secret", Env: "WARREN_PREVIOUS_SECRET", Value: previousSecretValue(c), Example: "none",
			Text: "The old secret during a rotation, for the nodes that do not have the new one yet. Use `none` if those nodes have no secret."},
		{Key: "cluster.previous_secret_file", Env: "WARREN_PREVIOUS_SECRET_FILE", Value: fromFile(previousSecretValue(c)), Example: "/etc/warren/old-secret",
			Text: "A file that contains the previous secret."},
		{Key: "cluster.admit_any_host", Env: "WARREN_ADMIT_ANY_HOST", Value: boolean(&c.AdmitAnyHost).printIfSet(), Default: "false", Example: "true",
			Text: "Lets any host connect to the cluster port of a node that has no secret."},
	}
}

func memoryRows(c *Config) []Row {
	fraction := parsedValue(&c.MemoryHighWatermark, clamp(ParseFloat, 0, 1)).afterSet(func() { c.MemoryHighWatermarkBytes = 0 })
	diskIsRelative := c.DiskFreeLimitBytes == 0 && c.DiskFreeLimitMemory > 0
	return []Row{
		{Key: "vm_memory_high_watermark.relative", Env: "WARREN_VM_MEMORY_HIGH_WATERMARK", Value: fraction.printWhen(c.MemoryHighWatermarkBytes == 0), Effect: OnReload, Default: "0.6", Example: "0.4",
			Text: "The memory alarm's threshold, as a fraction of the memory of the machine or container. Publishers are blocked while the node uses more."},
		{Key: "vm_memory_high_watermark.absolute", Value: sizeValue(&c.MemoryHighWatermarkBytes).printIfSet(), Effect: OnReload, Example: "2GiB",
			Text: "The memory alarm's threshold as a size. It takes precedence over the relative threshold."},
		{Key: "total_memory_available_override_value", Env: "WARREN_TOTAL_MEMORY", Value: sizeValue(&c.TotalMemoryBytes), Example: "4GiB",
			Text: "A size that replaces the detected amount of memory, if it is smaller."},
		{Key: "disk_free_limit.absolute", Env: "WARREN_DISK_FREE_LIMIT", Value: parsedValue(&c.DiskFreeLimitBytes, parseDiskLimit).printWhen(!diskIsRelative), Effect: OnReload, Unset: "2 GiB or 5% of the disk, whichever is smaller", Example: "5GB",
			Text: "The disk alarm's threshold. Publishers are blocked while the data directory's disk has less free space. It takes precedence over the relative threshold, and 0 means one byte."},
		{Key: "disk_free_limit.relative", Value: parsedValue(&c.DiskFreeLimitMemory, clamp(parseMultiple, 0.0001, 1000)).printWhen(diskIsRelative), Effect: OnReload, Example: "1.5",
			Text: "The disk alarm's threshold, as a multiple of the memory size."},
		{Key: "disk_ballast", Value: parsedValue(&c.BallastBytes, parseDiskLimit).printIfSet(), Unset: "up to 352 MiB or 2% of the disk", Example: "128MiB",
			Env: "WARREN_DISK_BALLAST", Flag: "disk-ballast", Help: "maximum `size` of the reserved disk space, which the node frees when the disk is almost full; 0 for none (default 2% of the disk, at most 352MiB)",
			Text: "The maximum size of the reserved disk space. The node frees this space when the disk is almost full, so that consumers can still drain queues. A size below 1 MiB, such as 0, reserves nothing."},
		{Key: "body_memory", Value: sizeValue(&c.BodyMemoryBytes), Unset: "11% of the memory high watermark, and 32 MiB for backlogs", Example: "512MiB",
			Env: "WARREN_BODY_MEMORY", Flag: "body-memory", Help: "`size` of the in-memory cache for message bodies of durable queues; other bodies are read from disk (default 11% of the memory high watermark, and 32MiB for backlogs)",
			Text: "The memory for the message bodies of durable queues, at least 1 MiB. Bodies beyond this size are kept only on disk. A burst may take half as much again. If this key is set, it replaces the share of bodies in the memory budget, and a backlog may use all of it."},
	}
}

// definitionRows returns the rows for importing definitions. An unsupported source is rejected, because the
// cluster would start with the default user instead of the users in the definitions.
func definitionRows(c *Config) []Row {
	return printIf(c.LoadDefinitions != "", []Row{
		{Key: "load_definitions", Aliases: "definitions.local.path management.load_definitions", Env: "WARREN_LOAD_DEFINITIONS", Value: parsedValue(&c.LoadDefinitions, parseExistingPath), Example: "/etc/warren/definitions.json",
			Text: "A definitions file, or a directory of `.json` files, that the node imports at every start. The files of a directory are imported in alphabetical order."},
		{Key: "definitions.keep_default_user", Env: "WARREN_KEEP_DEFAULT_USER", Value: boolean(&c.KeepDefaultUser), Effect: AtBootstrap, Default: "false", Example: "true",
			Text: "Creates the default user even though the new cluster loads definitions. The default vhost is always created."},
		{Key: "definitions.skip_if_unchanged", Value: boolean(&c.SkipUnchangedDefinitions), Default: "false", Example: "true",
			Text: "Skips the import if the cluster's last import used the same files. Otherwise, every start resets users, passwords and permissions to those in the files."},
		{Key: "definitions.import_backend", Value: validateOnly(parseImportBackend), Default: "local_filesystem", Example: "local",
			Text: "The source of the definitions. Only local files are supported, and `load_definitions` must name them."},
		{Key: "definitions.https.url", Value: alwaysReject(downloadUnsupportedText)},
	})
}

// labelValue returns the value for one entry of Config.Labels.
func labelValue(c *Config, key string) value {
	v := setter(&c.Labels, func(text string) error {
		others := slices.DeleteFunc(c.Labels, func(s api.Setting) bool { return s.Key == key })
		c.Labels = append(others, api.Setting{Key: key, Value: text})
		return nil
	})
	for _, s := range c.Labels {
		if name, ok := strings.CutPrefix(s.Key, key); ok {
			v = v.withLine(name, s.Value)
		}
	}
	return v
}

// labelsValue returns the value for the labels whose keys have the given prefix.
func labelsValue(c *Config, prefix string) value {
	v := namedSetter(&c.Labels, func(name, text string) error { return labelValue(c, prefix+name).set(nil, text) }).withNameFilter(hasNoDot)
	v.lines = labelValue(c, prefix).lines
	return v
}

// durationValue returns a value that accepts a duration, or a number of milliseconds.
func durationValue(p *time.Duration) value {
	return parsedValue(p, func(v string) (time.Duration, error) {
		ms, err := natural(typed.Milliseconds)(v)
		return mq.Duration(ms), err
	})
}

// previousSecretValue returns a value that accepts a secret, or "none" for nodes that have no secret.
func previousSecretValue(c *Config) value {
	v := setter(nil, func(text string) error {
		c.PreviousSecret, c.PreviouslyNone = []byte(text), text == "none"
		if c.PreviouslyNone {
			c.PreviousSecret = nil
		}
		return nil
	})
	if c.PreviouslyNone {
		return v.printAs("none")
	}
	return v.printAs(string(c.PreviousSecret)).secret().printWhen(len(c.PreviousSecret) > 0)
}

// fromFile returns a value that accepts a file path and sets v to the file's contents.
func fromFile(v value) value {
	return setter(v.field, func(path string) error {
		secret, err := ReadSecret(path)
		if err != nil {
			return err
		}
		return v.set(nil, secret)
	})
}

// ReadSecret returns the secret in a file.
func ReadSecret(path string) (string, error) {
	const bytesMax = 64 << 10
	b, err := textfile.Read(path, bytesMax)
	secret := strings.TrimSpace(string(b))
	if err == nil && secret == "" {
		err = fmt.Errorf("the secret file %s is empty", path)
	}
	return secret, err
}

func parseIP(v string) (string, error) {
	if net.ParseIP(v) == nil {
		return "", fmt.Errorf("%q is not an IP address", v)
	}
	return v, nil
}

// parseDiskLimit parses a size for a field whose zero value selects the default, so it returns 1 for 0.
func parseDiskLimit(v string) (uint64, error) {
	n, err := natural(typed.Bytes)(v)
	return uint64(max(n, 1)), err
}

func parseMultiple(v string) (float64, error) {
	n, err := ParseFloat(v)
	if err != nil {
		return 0, fmt.Errorf("%q must be a multiple of the memory size, such as 1.5", v)
	}
	return n, nil
}

func parseExistingPath(v string) (string, error) {
	_, err := os.Stat(v)
	return v, err
}

const downloadUnsupportedText = "downloading definitions is not supported: download the file before the node starts, and set definitions.local.path"

func parseImportBackend(v string) (string, error) {
	switch strings.TrimPrefix(v, "rabbit_definitions_import_") {
	case "local_filesystem", "local":
		return v, nil
	case "https", "http":
		return "", errors.New(downloadUnsupportedText)
	}
	return "", fmt.Errorf("%q must be local_filesystem", v)
}

// DefaultClusterName is the name of a cluster that has not been given one.
const DefaultClusterName = "warren"
