// Package inspect gives the tests of whole nodes access to a node's components. The hook is passed in the context
// of node.Run, so that the stable package node exports nothing for tests.
package inspect

import (
	"context"
	"sync/atomic"
	"time"

	"warren/broker"
	"warren/cluster"
	"warren/frontend"
	"warren/management"
	"warren/management/command"
	"warren/mq"
	"warren/node/admin"
	"warren/node/alarm"
	"warren/node/groups"
	"warren/node/links"
	"warren/node/listener"
	"warren/node/membership"
	"warren/node/preload"
	"warren/node/recovery"
	"warren/node/report"
	"warren/node/settings"
	"warren/node/site"
	"warren/node/statistics"
	"warren/storage/segment"
)

// Parts are the components of one node.
type Parts struct {
	command.Process
	Config            *settings.Config // the configuration at startup
	Ports             *listener.Set
	Cluster           *cluster.Cluster
	Broker            *broker.Broker
	Pager             *segment.Pager
	TransientPager    *segment.Pager
	Login             func(context.Context, mq.Credentials) (mq.User, error) // as for a client
	Alarm             *alarm.Monitor
	Clients           *frontend.Server
	Groups            *groups.Replicas
	Leaders           *groups.Leaders
	RaftMembers       *groups.Members
	Metadata          admin.Metadata
	Loader            *preload.Loader
	Recovery          *recovery.Finisher
	Members           *membership.Manager
	Maintenance       *membership.Maintenance
	Links             *links.Manager
	Site              *site.Site
	Reporter          *report.Reporter
	History           statistics.History
	Source            *management.Source
	Serving           *atomic.Bool
	Reload            func(settings.Config)
	MetadataLedFor    func() time.Duration
	ReconcileInterval time.Duration
}

// Hook receives a node that is built, but not started. If it returns an error, node.Run closes the node and
// returns that error.
type Hook func(*Parts) error

type hookKey struct{}

// WithHook returns a context that makes node.Run call hook.
func WithHook(ctx context.Context, hook Hook) context.Context {
	return context.WithValue(ctx, hookKey{}, hook)
}

// CallHook calls the hook of ctx, if it has one.
func CallHook(ctx context.Context, parts *Parts) error {
	hook, ok := ctx.Value(hookKey{}).(Hook)
	if !ok {
		return nil
	}
	return hook(parts)
}
