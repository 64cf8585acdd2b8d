package driver

import (
	"context"
	"net"
	"time"

	"warren/test/sim/standby/model"
	"warren/test/sim/standby/ops"
	"warren/test/sim/timeline"
)

// connectAttempts is how often a client tries each side, pollInterval apart.
const connectAttempts = 4

// site is one side as its clients see it.
type site struct {
	branch *model.Branch // to which new connections belong
	// The context ends with a restore, so that no connection belongs to two branches. It has also ended while the
	// operator keeps the clients away.
	ctx    context.Context
	cancel context.CancelFunc
}

func (w *workload) site(side int) site {
	w.mu.Lock()
	defer w.mu.Unlock()
	return w.sites[side]
}

func (w *workload) setBranch(side int, b *model.Branch) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sites[side].branch = b
}

// beginBranch makes a side's new connections belong to a new branch.
func (w *workload) beginBranch(side int, parent *model.Branch) *model.Branch {
	b := &model.Branch{Parent: parent, Side: side, Began: w.Now()}
	w.record(func(h *model.History) { h.Branches = append(h.Branches, b) })
	w.setBranch(side, b)
	return b
}

// excludeClients closes the connections with a side, and prevents new ones until admitClients.
func (w *workload) excludeClients(side int) { w.site(side).cancel() }

func (w *workload) admitClients(side int) {
	w.mu.Lock()
	defer w.mu.Unlock()
	w.sites[side].ctx, w.sites[side].cancel = context.WithCancel(context.Background())
}

// connection is what the history knows of a client of any protocol.
type connection struct {
	*workload
	id, side int
	branch   *model.Branch
}

func (w *workload) newConnection(side int) connection {
	return connection{workload: w, id: int(w.connections.Add(1)), side: side, branch: w.site(side).branch}
}

// connectToEither connects like a client that has the addresses of both clusters.
func (w *workload) connectToEither(step ops.Step, dial func(side int) (net.Conn, error)) (_ connection, ok bool) {
	for range connectAttempts {
		for _, side := range []int{step.Side, 1 - step.Side} {
			if w.connectTo(side, dial) {
				return w.newConnection(side), true
			}
		}
		time.Sleep(pollInterval)
	}
	return connection{}, false
}

func (w *workload) connectTo(side int, dial func(side int) (net.Conn, error)) bool {
	ctx := w.site(side).ctx
	if ctx.Err() != nil {
		return false
	}
	conn, err := dial(side)
	if err != nil {
		return false
	}
	context.AfterFunc(ctx, func() { conn.Close() })
	return ctx.Err() == nil
}

func (c connection) beginAction() model.Action {
	return model.Action{Side: c.side, Branch: c.branch, Span: timeline.Span{From: c.Now(), To: timeline.Never}}
}

func (c connection) confirm(a *model.Action) { c.record(func(*model.History) { a.To = c.Now() }) }
