// Package tunnel connects command lines to the HTTP handlers of other nodes, through the cluster port. See
// api.TunnelProtocol.
package tunnel

import (
	"cmp"
	"context"
	"errors"
	"net"
	"os"

	"warren/cluster"
	"warren/cluster/port"
	"warren/management/api"
	"warren/management/client"
	"warren/node/plugins"
	"warren/node/settings"
)

// Service implements management.Tunnels.
type Service struct {
	Cluster *cluster.Cluster
	Config  func() *settings.Config
}

// Dial opens a tunnel to a member, or else to a cluster port with this node's secret.
func (s Service) Dial(ctx context.Context, member, address string) (net.Conn, error) {
	if member == "" {
		return Dial(ctx, address, s.Config().Secret)
	}
	conn, err := s.Cluster.DialTunnel(ctx, member)
	return conn, classify(err)
}

// Dial opens a tunnel to a cluster port with the cluster secret.
func Dial(ctx context.Context, address string, secret []byte) (net.Conn, error) {
	if len(secret) == 0 {
		return nil, client.ErrNoSecret
	}
	conn, err := port.DialTunnel(ctx, port.System{}, address, secret)
	return conn, classify(err)
}

// classify converts the error of a dial to one of package client.
func classify(err error) error {
	switch {
	case err == nil:
		return nil
	case errors.Is(err, port.ErrBadRole):
		return client.ErrNoTunnels
	}
	op, ok := errors.AsType[*net.OpError](err)
	return &client.Error{Exit: api.ExitUnavailable, Text: err.Error(), Down: ok && op.Op == "dial"}
}

// Names returns the names of this node.
func (s Service) Names() api.NodeNames {
	return api.NodeNames{Name: s.Config().Name, Alias: cmp.Or(s.Config().Alias, "rabbit")}
}

// ReadPlugins returns the content of the node's enabled_plugins file, or nothing if there is none.
func (s Service) ReadPlugins() ([]byte, error) {
	text, err := plugins.ReadFile(s.Config().Plugins.File)
	switch {
	case errors.Is(err, os.ErrNotExist):
		return nil, nil
	case err == nil && len(text) == 0:
		return []byte("\n"), nil // an empty file is not a missing one
	}
	return text, err
}

// WritePlugins replaces that file in place, or removes it if text is empty.
func (s Service) WritePlugins(text []byte) error {
	path := s.Config().Plugins.File
	if len(text) == 0 {
		return os.Remove(path)
	}
	return os.WriteFile(path, text, 0o644)
}
