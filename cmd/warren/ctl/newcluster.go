package ctl

import (
	"context"
	"fmt"
	"io"
	"time"

	"warren/management/api"
	"warren/management/command"
)

const (
	// formationTimeout is how long a command without --timeout waits for a new cluster.
	formationTimeout = 5 * time.Minute
	// firstStartTimeout is how long it then waits for the node to load its definitions and open its groups. A node
	// that stays unready can still serve most commands.
	firstStartTimeout = 10 * time.Second
)

// needsCluster reports whether a command waits for a new node's cluster. Checks and the commands of stop hooks do not.
func needsCluster(c *command.Command) bool {
	isCheck := c.WhileAwaitingPeers || c.Group == command.GroupChecks || c.Group == command.GroupDiagnostics
	if isCheck || c.WithoutMetadata || c.NodeScoped {
		return false
	}
	return c.Do != nil
}

// awaitCluster waits while the node is new and has no cluster, because scripts add users as soon as check_running
// passes. It returns the command's deadline, of which the wait uses nothing unless --timeout has set it.
func (p *parser) awaitCluster(ctx context.Context, deadline time.Time, warnings io.Writer) (time.Time, error) {
	probeCtx, cancel := context.WithDeadline(ctx, deadline)
	defer cancel()
	if onlyIfNew(p.readiness(probeCtx)()) == nil { // the command itself reports other errors
		return deadline, nil
	}
	fmt.Fprintln(warnings, "Waiting for the cluster to form ...")
	if p.option("timeout") != "" {
		return deadline, p.awaitFirstStart(probeCtx)
	}
	remaining := time.Until(deadline)
	ctx, cancel = context.WithTimeout(ctx, formationTimeout)
	defer cancel()
	err := p.awaitFirstStart(ctx)
	return time.Now().Add(remaining), err
}

func (p *parser) awaitFirstStart(ctx context.Context) error {
	ready := p.readiness(ctx)
	err := command.Await(ctx, func() error {
		err := ready()
		if ctx.Err() != nil {
			return err
		}
		return onlyIfNew(err)
	})
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, firstStartTimeout)
	defer cancel()
	_ = command.Await(ctx, ready)
	return nil
}

// readiness returns the readiness probe of the command's node.
func (p *parser) readiness(ctx context.Context) func() error {
	nodes := p.resolve(ctx, p.buildLine(nil, nil).Nodes)
	return func() error { return nodes.Ready(ctx) }
}

func onlyIfNew(notReady error) error {
	if code := api.ReadinessOf(notReady); code == api.CodeNewNode || code == api.CodeAwaitingPeers {
		return notReady
	}
	return nil
}
