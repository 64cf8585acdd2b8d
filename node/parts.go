package node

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
	"warren/node/disk"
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

// Parts are the components of one node, for the tests of whole nodes.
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
	Disk              *disk.Meter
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

// Hook receives a node that is built, but not started. If it returns an error, the node is closed.
type Hook func(*Parts) error

func (n *Node) parts(ports *listener.Set) *Parts {
	return &Parts{
		Process:           n,
		Config:            &n.cfg,
		Ports:             ports,
		Login:             clientBroker{n.broker, n.logins.Guard}.Login,
		Cluster:           n.cluster,
		Broker:            n.broker,
		Pager:             n.pager,
		TransientPager:    n.transientPager,
		Alarm:             n.alarm,
		Disk:              n.diskMeter,
		Clients:           n.clients,
		Groups:            n.groups,
		Leaders:           n.leaders,
		RaftMembers:       n.raftMembers,
		Metadata:          n.metadata,
		Loader:            n.loader,
		Recovery:          n.recovery,
		Members:           n.members,
		Maintenance:       n.maintenance,
		Links:             n.links,
		Site:              n.site,
		Reporter:          n.reporter,
		History:           n.history,
		Source:            &n.source,
		Serving:           &n.serving,
		Reload:            n.reload,
		MetadataLedFor:    n.metadataLedFor,
		ReconcileInterval: reconcileInterval,
	}
}
