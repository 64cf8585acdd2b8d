package node

import (
	"context"
	"errors"
	"log/slog"
	"sync"
	"sync/atomic"

	"warren/cluster"
	"warren/cluster/identity"
	"warren/node/membership"
	"warren/node/settings"
)

// Run starts a node. It returns after ctx is done and the node has stopped completely, or with the error that
// prevented the node from running. The commands reset and join_cluster restart the node without returning, so
// they need no supervisor.
func Run(ctx context.Context, cfg settings.Config, log *slog.Logger) error {
	return RunWithHook(ctx, cfg, log, func(*Parts) error { return nil })
}

// RunWithHook is like Run, and calls hook before each start.
func RunWithHook(ctx context.Context, cfg settings.Config, log *slog.Logger, hook Hook) error {
	r := &runner{log: log, hook: hook}
	r.wrapHooks(&cfg)
	for {
		p, err := r.runOnce(ctx, cfg)
		if ctx.Err() != nil && errors.Is(err, ctx.Err()) { // stopped before it ran
			return nil
		}
		if err != nil {
			return err
		}
		n := p.node
		r.reset = n.resetter.Pending()
		startsAgain := r.reset != nil || n.mustRestart.Load()
		if !startsAgain || n.stopRequested.Load() || ctx.Err() != nil {
			return nil
		}
		if r.reset != nil {
			err = r.replace(ctx, p)
		}
		if err != nil || ctx.Err() != nil {
			return err
		}
		cfg = *n.liveCfg.Load()
	}
}

// restart makes Run stop the node, and start it again with its data.
func (n *Node) restart() {
	n.mustRestart.Store(true)
	n.cancelRun()
}

// runner runs the successive nodes of one call to Run.
type runner struct {
	log         *slog.Logger
	hook        Hook
	reset       *membership.Reset                     // the latest, or nil
	maintenance *membership.Maintenance               // of the latest node, or nil
	reload      atomic.Pointer[func(settings.Config)] // of the latest node
}

// wrapHooks makes the successive nodes appear as one to the hooks of cfg.
func (r *runner) wrapHooks(cfg *settings.Config) {
	if cfg.Served != nil {
		cfg.Served = sync.OnceFunc(cfg.Served)
	}
	if begun := cfg.Begun; begun != nil {
		cfg.Begun = func(reload func(settings.Config)) {
			if r.reload.Swap(&reload) == nil {
				begun(func(next settings.Config) { (*r.reload.Load())(next) })
			}
		}
	}
}

// runOnce runs a node until it has stopped.
func (r *runner) runOnce(ctx context.Context, cfg settings.Config) (*preparedNode, error) {
	p, err := prepare(ctx, cfg, r.log)
	if err != nil {
		return nil, err
	}
	ports, err := p.openPorts(ctx, r.log)
	if err != nil {
		return nil, err
	}
	defer ports.Close()
	n, err := p.build()
	if err != nil {
		return nil, err
	}
	if r.reset != nil {
		n.resetter.Resume(r.reset)
	}
	if r.maintenance != nil {
		n.maintenance.Continue(r.maintenance)
	}
	r.maintenance = n.maintenance
	if err := r.hook(n.parts(ports)); err != nil {
		n.closeCluster()
		n.logins.Close()
		return nil, err
	}
	return p, n.run(ctx, ports)
}

// replace executes the reset for which a node has stopped, and records the result. It fails only if no node
// can start in the data directory.
func (r *runner) replace(ctx context.Context, stopped *preparedNode) error {
	n, reset := stopped.node, r.reset
	reset.Empty = n.broker.HoldsNoMessages() // final, because no message can arrive any more
	reset.Previous, reset.Err = cluster.Replace(ctx, stopped.cluster, reset.Replacement, n.slog)
	switch {
	case reset.Err == nil:
		n.slog.Warn("set the node's previous data aside", "dir", reset.Previous, "may_hold_messages", !reset.Empty)
	case errors.Is(reset.Err, identity.ErrNotReplaced):
		n.slog.Error("reset or join failed; the node continues with its data", "err", reset.Err)
	default:
		return reset.Err
	}
	return nil
}
