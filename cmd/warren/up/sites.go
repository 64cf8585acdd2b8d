package up

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"
	"sync"

	"warren/cmd/warren/local"
	"warren/management/api"
)

// sites are the clusters that `up` runs: one, and with --standby a second. Their order does not follow their roles.
type sites []*local.Cluster

// startSites starts the clusters. The caller must call stop.
func startSites(o options, exe string) (sites, error) {
	first, err := local.Start(o.Options, exe)
	if err != nil {
		return nil, err
	}
	if !o.standby {
		return sites{first}, nil
	}
	second, err := first.StartStandby(o.Options)
	if err != nil {
		return nil, errors.Join(err, first.Stop(io.Discard))
	}
	return sites{first, second}, nil
}

// awaitReady waits until all nodes work and a new standby has its first copy, or until ctx ends.
func (s sites) awaitReady(ctx context.Context, out io.Writer) error {
	for _, c := range s {
		if err := c.AwaitReady(ctx, out); err != nil {
			return err
		}
	}
	for _, c := range s[1:] {
		if err := c.FollowIfNew(ctx, s[0]); ctx.Err() == nil && err != nil {
			return err
		}
	}
	return nil
}

// watch runs Cluster.Watch until ctx ends. A single cluster also ends when it has no node left.
func (s sites) watch(ctx context.Context, out io.Writer) error {
	if len(s) == 1 {
		return s[0].Watch(ctx, out)
	}
	s.keepWatching(ctx, out)
	return nil
}

// keepWatching runs Cluster.Watch until ctx ends, so that even a cluster without running nodes can be restarted.
func (s sites) keepWatching(ctx context.Context, out io.Writer) {
	var wg sync.WaitGroup
	for _, c := range s {
		wg.Go(func() {
			for c.Watch(ctx, out) != nil {
				fmt.Fprintf(out, "All nodes have exited. Their data is in %s.\n", c.Dir)
			}
		})
	}
	wg.Wait()
}

func (s sites) stop(out io.Writer) (err error) {
	for _, c := range slices.Backward(s) {
		err = errors.Join(err, c.Stop(out))
	}
	return err
}

// primaryFirst returns the clusters, beginning with one that serves clients.
func (s sites) primaryFirst(ctx context.Context) sites {
	if len(s) > 1 && roleOf(ctx, s[0]) != api.RolePrimary {
		return sites{s[1], s[0]}
	}
	return s
}

// roleOf takes a cluster for a primary unless it reports another role.
func roleOf(ctx context.Context, c *local.Cluster) string {
	role, err := c.Role(ctx)
	if err != nil || role == nil {
		return api.RolePrimary
	}
	return role.Role
}

// print shows the addresses of all nodes, and the roles unless there is only a primary.
func (s sites) print(ctx context.Context, out io.Writer) {
	conclusion := "The cluster is ready. Any node serves any queue."
	for _, c := range s {
		if role := roleOf(ctx, c); len(s) > 1 || role != api.RolePrimary {
			fmt.Fprintf(out, "\nRole: %s. Manage this cluster with --data-dir %s\n", role, c.Dir)
			conclusion = `Only a primary serves clients; see "warren ctl help standby".`
		}
		printNodes(out, c.Nodes, c.TLS)
	}
	fmt.Fprintf(out, "\n%s Ctrl-C stops all nodes.\n", conclusion)
}

// addresses describes the clusters. AMQPURLs has the nodes of both, so that a client finds whichever is the primary.
func (s sites) addresses() (addresses, error) {
	a, err := addressesOf(s[0])
	if err != nil || len(s) == 1 {
		return a, err
	}
	second, err := addressesOf(s[1])
	a.Standby, a.AMQPURLs = &second, append(a.AMQPURLs, second.AMQPURLs...)
	return a, err
}
