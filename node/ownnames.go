package node

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"slices"
	"time"

	"warren/cluster/await"
	"warren/cluster/identity"
	"warren/node/listener"
)

const (
	resolveInterval    = time.Second
	resolveLogInterval = 30 * time.Second
	// checkNamesTimeout limits the lookups of the listeners' names. It lets the resolver skip two silent servers.
	checkNamesTimeout = 12 * time.Second
)

// awaitedName returns the name that err has failed to resolve, if the node should wait for it. A member waits, because
// its cluster needs it, and DNS may lag behind a reboot or a new pod. A new node does not: its name has never worked, and
// is more likely misspelled.
func (n *Node) awaitedName(err error) (name string, waits bool) {
	lookup, ok := errors.AsType[*net.DNSError](err)
	if !ok || !identity.HasCluster(n.cfg.DataDir) {
		return "", false
	}
	return lookup.Name, true
}

// retryUntilResolved repeats a step of the start for as long as it fails on an awaitedName. The step resolves only the
// node's own names, and leaves nothing open when it fails.
func (n *Node) retryUntilResolved(ctx context.Context, step func(context.Context) error) error {
	defer n.awaitsOwnName.Store(false)
	began := time.Now()
	for {
		err := step(ctx)
		name, waits := n.awaitedName(err)
		if !waits {
			return err
		}
		n.awaitsOwnName.Store(true)

		if n.throttle.Due("own name "+name, resolveLogInterval) {
			n.slog.Warn("waiting for this node's own name to resolve; if it is misspelled, correct the configuration and restart the node", "name", name, "err", err)
		}
		if n.cfg.Waiting != nil && time.Since(began) >= waitingAfter {
			n.cfg.Waiting(fmt.Sprintf("this node cannot meet them until its own name %s resolves", name))
		}

		if !await.For(ctx, resolveInterval) {
			return ctx.Err()
		}
	}
}

// openPorts opens all ports but the cluster port. If a listener has an awaitedName, it opens only the webUses whose names
// resolve, so that health checks and commands get a response, and leaves the rest to awaitPorts.
func (p *preparedNode) openPorts(ctx context.Context, log *slog.Logger) (*listener.Set, error) {
	n, ports := p.node, &listener.Set{}
	open := func(places []listener.Endpoint) error {
		if p.unresolved != nil { // unlike those of Add, the lookups of Check end with ctx
			if err := listener.Check(ctx, places); err != nil {
				return err
			}
		}
		return ports.Add(places, log)
	}

	err := open(n.cfg.Places())
	if _, n.lacksPorts = n.awaitedName(err); !n.lacksPorts {
		return ports, err
	}
	if ctx.Err() != nil {
		return nil, ctx.Err()
	}

	for _, use := range webUses {
		err := open(slices.DeleteFunc(n.cfg.Places(), func(e listener.Endpoint) bool { return e.Use != use }))
		if _, waits := n.awaitedName(err); err != nil && !waits {
			ports.Close()
			return nil, err
		}
	}
	return ports, nil
}

// awaitPorts opens the ports that openPorts has left, once their names resolve.
func (n *Node) awaitPorts(ctx context.Context) error {
	if !n.lacksPorts {
		return nil
	}
	return n.retryUntilResolved(ctx, func(ctx context.Context) error {
		if err := listener.Check(ctx, n.unopenedPlaces()); err != nil {
			return err
		}

		n.configMu.Lock() // a command may start or stop a plugin meanwhile
		defer n.configMu.Unlock()
		return n.ports.Add(n.unopenedPlaces(), n.slog)
	})
}

// unopenedPlaces returns the endpoints of the uses that have no open port.
func (n *Node) unopenedPlaces() []listener.Endpoint {
	return slices.DeleteFunc(n.liveCfg.Load().Places(), func(e listener.Endpoint) bool { return len(n.ports.For(e.Use)) > 0 })
}
