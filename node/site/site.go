// Package site connects the warm standby of package broker/standby to the other cluster, over HTTP, and to
// operators. It does not know the contents of the feed.
package site

import (
	"context"
	"errors"
	"fmt"
	"io"

	"warren/bridge/dial"
	"warren/broker"
	"warren/broker/standby"
	"warren/management/api"
	"warren/node/settings"
)

// Config holds the dependencies of a Site.
type Config struct {
	Broker   *broker.Broker
	Dialer   *dial.Dialer
	Settings func() *settings.Config
	// Nodes describes the nodes of this cluster that respond.
	Nodes func(context.Context) []api.NodeInfo
}

// Site is this node's part in standby replication, whichever role its cluster has. It is safe for concurrent use.
type Site struct {
	cfg     Config
	client  *client
	service *standby.Service
}

// New returns a Site that does not run yet.
func New(cfg Config) *Site {
	c := &client{dialer: cfg.Dialer}
	service := cfg.Broker.NewStandby(standby.Node{
		Post:     c.post,
		CheckURL: c.checkURL,
		OwnURLs:  func(ctx context.Context, primaryURL string) []string { return ownURLs(cfg.Nodes(ctx), primaryURL) },
	})
	return &Site{cfg: cfg, client: c, service: service}
}

// Run does the work of the cluster's role until ctx is done. The node must have started an incarnation.
func (s *Site) Run(ctx context.Context) {
	defer s.client.closeIdleConnections()
	s.service.Run(ctx)
}

// ServeFeed implements management.Feed.
func (s *Site) ServeFeed(ctx context.Context, request io.Reader, w io.Writer) error {
	b, err := io.ReadAll(io.LimitReader(request, standby.RequestBytesMax+1))
	if err != nil {
		return err
	}
	if len(b) > standby.RequestBytesMax {
		return fmt.Errorf("the request exceeds %d bytes", standby.RequestBytesMax)
	}
	return s.service.Serve(ctx, b, w)
}

// Follow implements command.Standby.
func (s *Site) Follow(ctx context.Context, f api.StandbyFollow) error {
	err := s.service.Follow(ctx, standby.FollowOptions{URLs: f.URLs, AllowHTTP: f.AllowHTTP, Discard: f.Discard})
	if discard, ok := errors.AsType[*standby.DiscardError](err); ok {
		return api.Refused(api.ExitUnavailable, "%v", discard)
	}
	return err
}

// Promote implements command.Standby.
func (s *Site) Promote(ctx context.Context, force bool) (api.Standby, error) {
	last, err := s.service.Promote(ctx, force)
	return describe(last), err
}

// Handover implements command.Standby.
func (s *Site) Handover(ctx context.Context, standbyURLs []string) error {
	return s.service.Handover(ctx, standbyURLs)
}

// Status implements command.Standby.
func (s *Site) Status() api.Standby { return describe(s.status()) }

func (s *Site) status() standby.Status {
	return standby.StatusOf(s.cfg.Broker.View(), s.cfg.Settings().Tuning.NowMs())
}

func describe(st standby.Status) api.Standby {
	return api.Standby{
		Role:       string(st.Role),
		Peer:       append([]string{}, st.Peer...),
		PointMs:    st.PointMs,
		LagSeconds: float64(st.Lag.Milliseconds()) / 1000,
		LagBytes:   st.LagBytes,
		Problem:    st.Problem,
	}
}
