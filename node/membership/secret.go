package membership

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"warren/cluster/await"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

const (
	warnInterval   = time.Hour   // between log warnings about the cluster port
	confirmTimeout = time.Second // for EnforceSecret to get current metadata
)

// Warnings returns the configuration's warnings, and one that lists the members that do not use this node's
// secret yet.
func (m *Manager) Warnings() []string {
	all := m.Config().Warnings()
	if !m.Cluster.IsAdoptingSecret() && !m.Config().PreviouslyNone && len(m.Config().PreviousSecret) == 0 {
		return all
	}
	if ids := m.membersWithoutSecret(m.Broker.View()); len(ids) > 0 {
		all = append(all, fmt.Sprintf("these nodes have not connected with this node's cluster secret: %s. "+
			"Set the secret on them and restart them one at a time, or remove lost nodes with forget_cluster_node", strings.Join(m.nodeNames(ids), ", ")))
	}
	return all
}

// membersWithoutSecret returns the members of a view that this node has not seen with its current secret.
func (m *Manager) membersWithoutSecret(v *meta.View) (ids []mq.NodeID) {
	for _, peer := range v.Nodes() {
		if !m.Cluster.UsesSecret(string(peer.ID)) {
			ids = append(ids, peer.ID)
		}
	}
	return ids
}

// EnforceSecret makes a newly adopted secret mandatory once all members use it. It needs current metadata: a
// stale View may lack a member, which would be locked out.
func (m *Manager) EnforceSecret(ctx context.Context) error {
	lacksSecret := func(id string) bool { return !m.Cluster.UsesSecret(id) }
	if !m.Cluster.IsAdoptingSecret() || len(m.membersWithoutSecret(m.Broker.View())) > 0 || slices.ContainsFunc(m.Cluster.Peers(), lacksSecret) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, confirmTimeout)
	defer cancel()
	c, err := m.Broker.Current(ctx)
	if err == nil && len(m.membersWithoutSecret(c.View())) == 0 {
		m.Cluster.RequireSecret()
	}
	return err
}

// RepeatWarnings logs the warnings periodically until ctx is done.
func (m *Manager) RepeatWarnings(ctx context.Context) {
	for again := true; again; again = await.For(ctx, warnInterval) {
		for _, warning := range m.Warnings() {
			m.Log.Warn("the cluster port is not fully protected", "warning", warning)
		}
	}
}

// AllowJoin allows a node on host, an address or a name, to join without a secret for an hour.
func (m *Manager) AllowJoin(ctx context.Context, host string) error {
	hosts, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return api.Refused(api.ExitData, "%q is not an IP address or a host name that this node can resolve; specify it without a port", host)
	}
	if err := m.Cluster.AllowJoin(ctx, hosts); err != nil {
		return api.Refused(api.ExitData, "%v", err)
	}
	m.Log.Warn("allowed a host to join the cluster without a secret", "host", host, "addresses", hosts)
	return nil
}
