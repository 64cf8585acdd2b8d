package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"warren/broker/session"
	"warren/cluster/identity"
	"warren/management/api"
	"warren/node/groups"
	"warren/node/listener"
	"warren/node/settings"
	"warren/storage/vfs"
)

// InUse reports whether another process has locked a data directory.
func InUse(dir string) bool { return identity.InUse(dir) }

// placementConfig returns the settings for groups and their replicas.
func (n *Node) placementConfig() groups.PlacementConfig {
	c := n.liveCfg.Load()
	return groups.PlacementConfig{MoveAfter: c.MoveReplicasAfter, Groups: c.Groups}
}

// Environment returns the settings that are in effect, under their configuration keys.
func (n *Node) Environment() []api.Setting {
	c := *n.liveCfg.Load()
	c.ClusterName = n.reporter.ClusterName()
	c.ClusterAdvertise = n.cluster.Advertised()
	c.Groups, c.BodyMemoryBytes = c.GroupCount(), uint64(n.pager.Stats().BudgetBytes)
	c.MemoryHighWatermark, c.MemoryHighWatermarkBytes, c.DiskFreeLimitBytes = n.alarm.Limits()
	if c.LogLevelVar != nil {
		c.LogLevel = c.LogLevelVar.Level()
	}
	return c.Environment()
}

func (n *Node) labels() []api.Setting { return n.liveCfg.Load().MaskedLabels() }

// Restrictions returns the restrictions on this node's HTTP API.
func (n *Node) Restrictions() api.Restrictions { return n.liveCfg.Load().Restrictions }

func brokerRules(c *settings.Config) session.Rules {
	return session.Rules{
		LoopbackUsers: c.LoopbackUsers, ConsumerTimeoutMs: c.ConsumerTimeoutMs,
		ConnectionMax: c.ConnectionMax, ChannelMax: c.NodeChannelMax, Quota: c.Quota, NoStreams: c.NoStreams,
	}
}

func (n *Node) logConfigWarnings(c *settings.Config) {
	if len(c.Unused) > 0 {
		n.slog.Warn("ignoring unsupported configuration keys", "keys", strings.Join(c.Unused, ", "))
	}
	for _, advice := range c.Advice {
		n.slog.Warn("configuration warning", "advice", advice)
	}
	if warning := c.AnonymousWarning(); warning != "" {
		n.slog.Warn("configuration warning", "advice", warning)
	}
}

// checkPortsAndLogFiles returns an error if a port or a log file of c could not be opened.
func checkPortsAndLogFiles(ctx context.Context, c *settings.Config) error {
	for _, f := range [][2]string{{"log.file", c.LogFile}, {"log.audit.file", c.AuditFile}} {
		if f[1] == "" {
			continue
		}
		if err := vfs.CheckWritableFile(f[1]); err != nil {
			return fmt.Errorf("%s: %w", f[0], err)
		}
	}

	ctx, cancel := context.WithTimeout(ctx, checkNamesTimeout)
	defer cancel()
	return listener.Check(ctx, append(c.Places(), listener.Endpoint{Use: listener.Cluster, Address: c.ClusterListen, Network: c.Network}))
}

// wrongPortProbe returns the probe that identifies the service at a wrong address, or nil on a simulated network.
func wrongPortProbe(c *settings.Config) func(ctx context.Context, addr string) string {
	if c.Network != nil {
		return nil
	}
	return listener.DiagnoseWrongPort
}

// SetLogLevel changes the minimum log level until the node stops.
func (n *Node) SetLogLevel(level slog.Level) error {
	if n.cfg.LogLevelVar == nil {
		return errors.New("this node's log level cannot be changed")
	}
	n.cfg.LogLevelVar.Set(level)
	return nil
}

// ReloadCertificates reloads the TLS files immediately.
func (n *Node) ReloadCertificates() error { return n.ports.ReloadCertificates() }
