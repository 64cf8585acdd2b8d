package command

import (
	"context"
	"errors"
	"fmt"
	"slices"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/client"
)

// A node from before the last release ignores the options that it does not know, such as --test and --update, and
// reports success. It is therefore sent no change of the cluster's state. Commands that only read, and those that
// concern one node, are sent to a node of any version, because an operator needs them to back up and stop an old cluster.

// checkNodeBefore calls CheckNodeVersion before the first request that changes the cluster's state.
func (l *Line) checkNodeBefore(ctx context.Context, req *api.Request) error {
	c := Find(req.Verb)
	if l.isNodeChecked || c == nil || !c.changesCluster(req) {
		return nil
	}

	// Other users may not see the status, and the node would record each attempt as a refusal.
	mayBeOtherUser := l.Nodes.User != "" && (c.AllowedTo != AdministratorsOnly || c.AnyVHost)
	if mayBeOtherUser {
		return nil
	}

	err := CheckNodeVersion(ctx, l.Nodes)
	l.isNodeChecked = err == nil
	return err
}

func (c *Command) changesCluster(req *api.Request) bool {
	return c.NeedsMajority() && c.ChangesBy(req) && !c.NodeScoped
}

// CheckNodeVersion refuses a node from before the last release. It sends a request only if the node's control file
// does not tell. If that request fails, so will the caller's, with a more specific error.
func CheckNodeVersion(ctx context.Context, nodes client.Nodes) error {
	candidates, err := nodes.Find()
	mayBeOld := func(n client.Node) bool { return n.Level < meta.LevelOldest }
	if err != nil || !slices.ContainsFunc(candidates, mayBeOld) {
		return nil
	}

	status, err := (&Line{Nodes: nodes}).FetchNodeStatus(ctx)
	failure, isFailure := errors.AsType[*client.Error](err)
	lacksCommand := isFailure && client.IsRefusal(err) && failure.Exit == api.ExitUsage
	if lacksCommand || err == nil && status.isOfOldNode() {
		return client.Refusal("the node is too old for this version of ctl: use the node's own version of ctl, or %s.\nNothing was changed.", meta.UpgradeAdvice)
	}
	return nil
}

// isOfOldNode is false for a node that is no member yet, because that does not tell its level.
func (s *NodeStatus) isOfOldNode() bool {
	// The level of a new cluster takes a moment to rise, so the node's own one counts too.
	isOldSelf := func(m api.Member) bool { return m.ID == s.NodeID && m.Level < meta.LevelOldest }
	return s.Level < meta.LevelOldest && slices.ContainsFunc(s.Members, isOldSelf)
}

// RefuseNodeWithoutTunnels returns the refusal for a node whose version takes no commands from other machines.
func RefuseNodeWithoutTunnels(node string) error {
	return client.Refusal("%s or the local node is too old for this version of ctl: %s", node, meta.UpgradeAdvice)
}

// CheckMemberVersions refuses a rolling upgrade whose first new node could not join the running members.
func CheckMemberVersions(members []api.Member) error {
	for _, m := range members {
		isTooOld := m.Level > 0 && m.Level < meta.LevelOldest
		if m.Alive && isTooOld {
			return fmt.Errorf("%s is too old for a rolling upgrade to this version: %s", m.Name, meta.UpgradeAdvice)
		}
	}
	return nil
}

// markNewOptions returns a request that a node of the last release refuses, if that node would ignore one of its options.
// A check before the request would not do, because a load balancer may choose another node for each.
func markNewOptions(req *api.Request) *api.Request {
	isNewAndGiven := func(o Option) bool {
		_, isGiven := req.Options[o.Name]
		return o.IsNew && isGiven
	}
	if c := Find(req.Verb); c == nil || !slices.ContainsFunc(c.Options, isNewAndGiven) {
		return req
	}

	marked := *req
	marked.Verb += api.NewOptionSuffix
	return &marked
}
