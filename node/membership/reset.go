package membership

import (
	"context"
	"errors"
	"fmt"
	"net"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"warren/cluster"
	"warren/cluster/await"
	"warren/cluster/identity"
	"warren/cluster/port"
	"warren/management/api"
	"warren/mq"
	"warren/node/groups"
)

const (
	// resetPollInterval is how often reset and join_cluster check what they wait for.
	resetPollInterval = 200 * time.Millisecond
	// previousMax limits the directories with messages that reset and join_cluster set aside.
	previousMax = 16
	// joinTimeoutMax limits how long a node is stopped while it waits to be admitted.
	joinTimeoutMax = 45 * time.Second
	// replaceTimeout is how long a node that has joined tries to remove its predecessor.
	replaceTimeout = 15 * time.Second
	// placementTimeout is how long a node that has joined waits for its replicas, which may be large.
	placementTimeout = 20 * time.Second
	// DefaultClusterPort is the port at which a node is expected if its name has none.
	DefaultClusterPort = "25672"
)

// Reset is a request to restart the node with a new identity and no data.
type Reset struct {
	cluster.Replacement
	AppStopped bool // the state that the node resumes in

	// The result, which is set while the node is stopped.
	Previous string // the directory that holds the old data
	Err      error
}

// Resetter implements reset and join_cluster.
//
// Only a node that is alone gives up its data. Entry-point scripts run these commands at every start, possibly
// on all members at once, and one that resets the first node looks the same as one that takes a node out of its
// cluster. A member therefore keeps its identity and its replicas.
type Resetter struct {
	*Manager
	Maintenance *Maintenance
	CaughtUp    func() error
	Placed      func() bool // the cluster has no replicas to move and no groups to add, and this node has its votes
	Stop        func()      // stops the node, whose owner then executes Pending

	finished *Reset // the reset that preceded this start, or nil
	pending  atomic.Pointer[Reset]
}

// Resume passes the result of a reset to the node that follows it, before that node runs.
func (r *Resetter) Resume(finished *Reset) {
	r.finished = finished
	r.Maintenance.appStopped.Store(finished.AppStopped)
}

// Pending returns the reset for which the node is stopping, or nil.
func (r *Resetter) Pending() *Reset { return r.pending.Load() }

// CheckAdmits fails if this node is alone and probably about to be reset, which a second member would prevent.
func (r *Resetter) CheckAdmits() error {
	if r.Pending() != nil || r.Maintenance.AppStopped() && !r.Cluster.HasOtherMembers() {
		return errors.New("the node admits no other node between stop_app and start_app")
	}
	return nil
}

// Reset restarts a node that is alone without its data, and leaves a member as it is.
func (r *Resetter) Reset(ctx context.Context) (api.Restart, error) {
	if !r.Maintenance.AppStopped() {
		return api.Restart{}, api.Refused(api.ExitUsage, "this command requires the 'rabbit' app to be stopped on the target node. Stop it with 'rabbitmqctl stop_app'.")
	}
	if r.Cluster.ClusterID() == "" && len(r.Config().Join) > 0 {
		return api.Restart{Message: "Nothing to do: the node has not joined a cluster yet, and has no data."}, nil
	}
	return retry(ctx, func(ctx context.Context) (api.Restart, error) {
		alone, err := r.isAlone(ctx)
		switch {
		case err != nil:
			return api.Restart{}, err
		case alone && r.Config().DiscoveryProblem != "":
			return api.Restart{}, api.Refused(api.ExitUnavailable, "the node was not reset, because it could not find its peers afterwards: %s", r.Config().DiscoveryProblem)
		case alone:
			return r.begin(cluster.Replacement{})
		}
		return api.Restart{Warning: fmt.Sprintf("%s was not reset: it remains a member of its cluster and keeps its replicas, which the other members rely on. "+
			"To remove it from the cluster, run 'warren ctl shrink %[1]s' on another member.", r.Config().Name)}, nil
	})
}

// Join restarts a node that is alone as a new member of the cluster of target, which is NAME@HOST or HOST with
// an optional cluster port. It waits for both nodes to start.
func (r *Resetter) Join(ctx context.Context, target string) (api.Restart, error) {
	addrs, err := r.addressesOf(target)
	if err != nil {
		return api.Restart{}, err
	}
	deadline, _ := ctx.Deadline()
	return retry(ctx, func(ctx context.Context) (api.Restart, error) {
		addr, clusterID, probeErr := r.findPeer(ctx, target, addrs)
		isMember := slices.ContainsFunc(r.nodeNames(nil), func(name string) bool { return api.NamesNode(target, name) && name != r.Config().Name })
		switch {
		case isMember && probeErr == nil && clusterID != r.Cluster.ClusterID():
			return api.Restart{Message: alreadyMember, Warning: fmt.Sprintf("the node at %s has lost its data, and is in another cluster. "+
				"Run 'warren ctl join_cluster %s' there.", addr, r.Config().Name)}, nil
		case isMember || probeErr == nil && clusterID == r.Cluster.ClusterID():
			return api.Restart{Message: alreadyMember}, nil
		case probeErr != nil:
			return api.Restart{}, probeErr
		}
		alone, err := r.isAlone(ctx)
		switch {
		case err != nil:
			return api.Restart{}, err
		case alone:
			return r.begin(cluster.Replacement{Join: addr, JoinTimeout: min(time.Until(deadline)/2, joinTimeoutMax)})
		case !r.Serving():
			return api.Restart{}, fmt.Errorf("the node at %s is in another cluster, and this node has not reached a majority of its own", addr)
		}
		return api.Restart{}, api.Refused(api.ExitUnavailable, "this node is a member of a cluster (%s), and the node at %s is in another. Clusters cannot merge. "+
			"If that node is alone, run 'warren ctl join_cluster %s' there. Otherwise remove this node with 'warren ctl shrink' first. Nothing was changed.",
			strings.Join(r.nodeNames(nil), ", "), addr, r.Config().Name)
	})
}

const alreadyMember = "The node is already a member of this cluster"

// retry repeats try until it succeeds or returns an api.Error. It gives up after half of the command's time,
// which leaves the other half for the restart.
func retry(ctx context.Context, try func(context.Context) (api.Restart, error)) (api.Restart, error) {
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	for lastErr := error(nil); ; {
		result, err := try(ctx)
		if err == nil || errors.As(err, new(*api.Error)) {
			return result, err
		}
		if lastErr == nil || ctx.Err() == nil {
			lastErr = err
		}
		if !await.For(ctx, resetPollInterval) {
			return result, api.Refused(api.ExitUnavailable, "%v. Nothing was changed. To wait longer, increase --timeout.", lastErr)
		}
	}
}

// addressesOf returns the possible addresses of a node's cluster port. RabbitMQ's node names have no port, so
// the candidates are this node's port and the default.
func (r *Resetter) addressesOf(target string) ([]string, error) {
	host := target[strings.LastIndex(target, "@")+1:]
	if _, _, err := net.SplitHostPort(host); err == nil {
		return []string{host}, nil
	}
	if host == "" {
		return nil, api.Refused(api.ExitUsage, "%q names no host: use rabbit@HOST or HOST:PORT", target)
	}
	host = strings.Trim(host, "[]")
	_, ownPort, _ := net.SplitHostPort(r.Config().ClusterListen) // validated at startup
	return slices.Compact([]string{net.JoinHostPort(host, ownPort), net.JoinHostPort(host, DefaultClusterPort)}), nil
}

// findPeer returns the first of addrs at which another node responds, and that node's cluster.
func (r *Resetter) findPeer(ctx context.Context, target string, addrs []string) (addr, clusterID string, err error) {
	errSelf := api.Refused(api.ExitSoftware, "Error: cannot cluster node with itself: %s", r.Config().Name)
	if api.NamesNode(target, r.Config().Name) {
		return "", "", errSelf
	}
	for _, addr := range addrs {
		id, clusterID, probeErr := r.Cluster.Probe(ctx, addr)
		switch {
		case port.IsRefusal(probeErr):
			return "", "", api.Refused(api.ExitUnavailable, "cannot join %s: %v. Nodes need the same cluster secret or Erlang cookie. Nothing was changed.", target, probeErr)
		case probeErr != nil:
			if err == nil {
				err = fmt.Errorf("cannot reach %s: %w", target, probeErr)
			}
		case id == r.Cluster.ID():
			err = errSelf
		case clusterID == "":
			return "", "", fmt.Errorf("the node at %s is not in a cluster yet", addr)
		default:
			return addr, clusterID, nil
		}
	}
	return "", "", err
}

// isAlone reports whether this node is its cluster's only member. It fails while that is not known yet.
func (r *Resetter) isAlone(ctx context.Context) (bool, error) {
	if r.Cluster.HasOtherMembers() {
		return false, nil
	}
	if err := r.CaughtUp(); err != nil {
		return false, fmt.Errorf("this node has not started: %w", err)
	}
	c, err := r.Broker.Current(ctx)
	if err != nil {
		return false, err
	}
	servers, _, err := r.Replicas.Get(groups.Metadata).Servers()
	return len(servers) == 1 && len(c.View().Nodes()) == 1, err
}

// begin stops the node for a replacement.
func (r *Resetter) begin(replacement cluster.Replacement) (api.Restart, error) {
	dir := r.Config().DataDir
	switch {
	case !r.Maintenance.AppStopped() && r.Broker.TransientBytes() > 0:
		return api.Restart{}, api.Refused(api.ExitUnavailable, "transient queues on this node hold messages, which cannot be set aside. "+
			"Consume them, or run stop_app first to give them up. Nothing was changed.")
	case identity.CountPrevious(dir) >= previousMax && !r.Broker.HoldsNoMessages():
		return api.Restart{}, api.Refused(api.ExitUnavailable, "this node holds messages, and %s already has %d directories with the messages of earlier resets. "+
			"Delete or move those that you do not need. Nothing was changed.", filepath.Join(dir, identity.PreviousDir), identity.CountPrevious(dir))
	}
	replacement.Old = r.Cluster.ID()
	if !r.pending.CompareAndSwap(nil, &Reset{Replacement: replacement, AppStopped: r.Maintenance.AppStopped()}) {
		return api.Restart{}, api.Refused(api.ExitUnavailable, "another reset or join_cluster is in progress")
	}
	r.Log.Warn("restarting as a new node", "join", replacement.Join)
	r.Stop()
	return api.Restart{Node: replacement.Old}, nil
}

// AwaitRestart returns the result of the restart that the node with the given ID began, once this node has
// caught up. It fails with an error other than api.Error while the restart is still ahead.
func (r *Resetter) AwaitRestart(ctx context.Context, node string) (api.Restart, error) {
	done := r.finished
	switch {
	case r.Pending() != nil && r.Pending().Old == node:
		return api.Restart{}, errors.New("the node is still stopping")
	case done == nil || done.Old != node:
		return api.Restart{}, api.Refused(api.ExitUnavailable, "the node's process was restarted during the command: check its log, and run the command again")
	}
	deadline, _ := ctx.Deadline()
	ctx, cancel := context.WithTimeout(ctx, time.Until(deadline)/2)
	defer cancel()
	await.Until(ctx, resetPollInterval, func() bool { return r.CaughtUp() == nil })
	if done.Err != nil {
		return api.Restart{}, api.Refused(api.ExitUnavailable, "%v", done.Err)
	}
	result := api.Restart{Message: "The node's previous data is in " + done.Previous}
	var warnings []string
	if !done.Empty {
		warnings = append(warnings, fmt.Sprintf("the node's previous queues may hold messages. To read them, run 'warren server --data-dir %s' on other ports.", done.Previous))
	}
	if err := r.CaughtUp(); err != nil {
		warnings = append(warnings, fmt.Sprintf("the node is not ready yet: %v.", err))
	} else if err := r.forgetPredecessors(ctx); err != nil {
		warnings = append(warnings, fmt.Sprintf("a lost node with this node's name is still a member: %v. Remove it with forget_cluster_node.", err))
	} else if done.Join != "" && !r.awaitReplicas(ctx) {
		warnings = append(warnings, "replicas are still moving, so the node may briefly be not ready. 'warren ctl status' shows them.")
	}
	result.Warning = strings.Join(warnings, "\n")
	return result, nil
}

// awaitReplicas waits until a node that has joined runs all of its replicas. The node is not ready while it opens
// one, and a script that continued earlier would see it become ready and then fail a check.
func (r *Resetter) awaitReplicas(ctx context.Context) (done bool) {
	ctx, cancel := context.WithTimeout(ctx, placementTimeout)
	defer cancel()
	await.Until(ctx, resetPollInterval, func() bool {
		done = r.Placed() && r.CaughtUp() == nil
		return done
	})
	return done
}

// forgetPredecessors removes the members that have this node's name and are down, as RabbitMQ does when a node
// joins again without its data. Otherwise containers without volumes would leave a voter behind at each start.
// This node was admitted only because the metadata leader could not reach them.
func (r *Resetter) forgetPredecessors(ctx context.Context) (err error) {
	ctx, cancel := context.WithTimeout(ctx, replaceTimeout)
	defer cancel()
	_, down := r.findByName(r.Config().Name)
	await.Until(ctx, resetPollInterval, func() bool {
		down = slices.DeleteFunc(down, func(id mq.NodeID) bool {
			forgetErr := r.ForgetNode(ctx, string(id))
			if forgetErr != nil && (err == nil || ctx.Err() == nil) {
				err = forgetErr
			}
			return forgetErr == nil || r.Replicas.IsRemoved(id)
		})
		return len(down) == 0
	})
	if len(down) == 0 {
		return nil
	}
	return err
}

// HasCluster reports whether the node in a data directory has formed or joined a cluster.
func HasCluster(dataDir string) bool { return identity.HasCluster(dataDir) }
