package node

import (
	"warren/node/internal/inspect"
	"warren/node/listener"
)

// parts returns the components that the tests of whole nodes use.
func (n *Node) parts(ports *listener.Set) *inspect.Parts {
	return &inspect.Parts{
		Process:           n,
		Config:            &n.cfg,
		Ports:             ports,
		Login:             clientBroker{n.broker, n.logins.Guard}.Login,
		Cluster:           n.cluster,
		Broker:            n.broker,
		Pager:             n.pager,
		TransientPager:    n.transientPager,
		Alarm:             n.alarm,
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
