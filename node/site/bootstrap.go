package site

import (
	"context"
	"errors"
	"fmt"
	"time"

	"warren/cluster/await"
	"warren/fsm/meta"
	"warren/internal/loglimit"
	"warren/management/api"
)

const (
	// createdAsStandby is the setting of a cluster that was bootstrapped with the key standby.follow.
	createdAsStandby = "created_as_standby"

	pollInterval     = 50 * time.Millisecond
	followTimeout    = 30 * time.Second
	followRetryDelay = time.Second
)

// MarkCreatedAsStandby returns the operation that keeps a cluster from serving clients before it follows. It
// belongs in the bootstrap entry, so that it binds all nodes whatever their configuration, and so that the key
// cannot affect a cluster that has served.
func MarkCreatedAsStandby() meta.Op { return meta.SettingPut{Name: createdAsStandby, Value: "true"} }

// Pending returns an error while a cluster that was created as a standby has not begun to follow.
func (s *Site) Pending() error {
	_, marked := s.cfg.Broker.View().Setting(createdAsStandby)
	if !marked || s.status().Configured {
		return nil
	}
	const text = "this cluster was created as a standby, and has not reached its primary yet"
	if err := s.followError.Load(); err != nil {
		return fmt.Errorf("%s: %w", text, *err)
	}
	return errors.New(text)
}

// FollowIfNew follows the configured primary while Pending fails. It returns an error only if ctx ends. All nodes
// may do so at once, because following the same URLs again changes nothing.
func (s *Site) FollowIfNew(ctx context.Context) error {
	await.Until(ctx, pollInterval, func() bool { return s.cfg.Broker.View().Initialized() })
	var throttle loglimit.Limiter
	for ctx.Err() == nil && s.Pending() != nil {
		if err := s.followConfigured(ctx); err != nil {
			s.followError.Store(&err)
			throttle.WarnFailed(s.cfg.Log, "following the primary", err)
			await.For(ctx, followRetryDelay)
		}
	}
	if ctx.Err() == nil && s.cfg.Settings().Standby.Follow != "" && !s.status().Configured {
		s.cfg.Log.Warn("standby.follow has no effect, because this cluster was created without it: run 'warren ctl standby follow'")
	}
	return ctx.Err()
}

func (s *Site) followConfigured(ctx context.Context) error {
	c := s.cfg.Settings().Standby
	if c.Follow == "" {
		return errors.New("set standby.follow, or run 'warren ctl standby follow'")
	}
	ctx, cancel := context.WithTimeout(ctx, followTimeout)
	defer cancel()
	return s.Follow(ctx, api.StandbyFollow{URLs: c.URLs(), AllowHTTP: c.AllowHTTP})
}
