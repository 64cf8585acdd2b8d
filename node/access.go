package node

import (
	"context"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"warren/cluster"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/mq"
)

// warnEvery is how often the log repeats the warnings about the cluster port.
const warnEvery = time.Hour

// Access says who may use the cluster port.
type Access = cluster.Access

// Warnings say what leaves the cluster port of this configuration less protected than a good secret would.
func (c *Config) Warnings() []string { return c.Access.Warnings(c.ClusterListen) }

// accessEnvironment shows Access, with its secrets as hide has them.
func (c *Config) accessEnvironment(hide func(secret string) string) (out []api.Setting) {
	say := func(key, value string) { out = append(out, api.Setting{Key: key, Value: value}) }
	if len(c.Secret) > 0 {
		say("cluster.secret", hide(string(c.Secret)))
	}
	if c.PreviouslyNone {
		say("cluster.previous_secret", "none")
	} else if len(c.PreviousSecret) > 0 {
		say("cluster.previous_secret", hide(string(c.PreviousSecret)))
	}
	if c.AdmitAnyHost {
		say("cluster.admit_any_host", "true")
	}
	return out
}

// warnings are those of the configuration, and name the members that do not use this node's secret yet.
func (n *Node) warnings() []string {
	all := n.cfg.Warnings()
	if !n.cluster.AdoptsSecret() && !n.cfg.PreviouslyNone && len(n.cfg.PreviousSecret) == 0 {
		return all
	}
	if without := n.withoutSecret(n.broker.View()); len(without) > 0 {
		all = append(all, fmt.Sprintf("this node has not seen its cluster secret on %s: set it there and restart them one by one, "+
			"or forget those that are lost", strings.Join(n.names(without), ", ")))
	}
	return all
}

// withoutSecret returns the members of a view that this node has not seen with its current secret.
func (n *Node) withoutSecret(v *meta.View) (ids []mq.NodeID) {
	for _, m := range v.Nodes() {
		if !n.cluster.UsesSecret(string(m.ID)) {
			ids = append(ids, m.ID)
		}
	}
	return ids
}

// settleSecret requires a secret that this node has adopted, once all members use it. It needs current
// metadata: older ones may lack a member, which would be locked out.
func (n *Node) settleSecret(ctx context.Context) error {
	lacks := func(id string) bool { return !n.cluster.UsesSecret(id) }
	if !n.cluster.AdoptsSecret() || len(n.withoutSecret(n.broker.View())) > 0 || slices.ContainsFunc(n.cluster.Peers(), lacks) {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, tendEvery)
	defer cancel()
	c, err := n.Current(ctx)
	if err == nil && len(n.withoutSecret(c.View())) == 0 {
		n.cluster.RequireSecret()
	}
	return err
}

// repeatWarnings logs the warnings until ctx ends.
func (n *Node) repeatWarnings(ctx context.Context) {
	every := time.NewTicker(warnEvery)
	defer every.Stop()
	for {
		for _, warning := range n.warnings() {
			n.slog.Warn("the cluster port is not fully protected", "warning", warning)
		}
		select {
		case <-every.C:
		case <-ctx.Done():
			return
		}
	}
}

// AllowJoin admits a node without a secret from a host, which is an address or a name, for an hour.
func (n *Node) AllowJoin(ctx context.Context, host string) error {
	hosts, err := net.DefaultResolver.LookupNetIP(ctx, "ip", host)
	if err != nil {
		return api.Refused(api.ExitData, "%q is neither an IP address nor a host name that resolves here; give it without a port", host)
	}
	if err := n.cluster.AllowJoin(ctx, hosts); err != nil {
		return api.Refused(api.ExitData, "%v", err)
	}
	n.slog.Warn("a host may join the cluster without a secret", "host", host, "addresses", hosts)
	return nil
}
