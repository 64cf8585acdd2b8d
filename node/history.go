package node

import (
	"context"
	"errors"
	"path/filepath"

	"warren/cluster/identity"
	"warren/fsm/meta"
	"warren/management/diagnosis"
	"warren/management/role"
	"warren/mq"
	"warren/node/history"
	"warren/storage/vfs"
)

// openHistory opens the history of this node. It precedes the broker, which reports to it.
func (n *Node) openHistory(files vfs.FS) *history.Recorder {
	return history.Open(history.Config{
		NodeID:         n.cluster.ID(),
		Node:           n.cfg.Name,
		Dir:            filepath.Join(n.cfg.DataDir, identity.HistoryDir),
		Files:          files,
		Peers:          n.cluster,
		Clock:          n.clock,
		View:           func() *meta.View { return n.broker.View() },
		UnreachableFor: n.cluster.UnreachableFor,
		Disk:           n.diskMeter.Measure,
		Serving:        n.serving.Load,
		Usage:          n.usageOf,
		Examine:        n.examine,
		Log:            n.slog,
	})
}

// usageOf implements history.Config.Usage.
func (n *Node) usageOf(vhost, name string) history.Usage {
	q := n.broker.View().Queue(vhost, name)
	if q == nil {
		return history.Usage{}
	}
	stats := n.broker.QueueStats([]mq.QueueID{q.ID})[q.ID]
	return history.Usage{
		Accepted: stats.Removed[mq.Acknowledged] + stats.Removed[mq.AutoAcked] + stats.Unacked,
		IsKnown:  stats.IsLeader,
	}
}

// examine diagnoses the cluster as an administrator would.
func (n *Node) examine(ctx context.Context) (diagnosis.Report, error) {
	if !n.serving.Load() {
		return diagnosis.Report{}, errors.New("this node's metadata may be old")
	}
	all := &role.Visibility{View: n.broker.View(), User: &mq.User{Tags: []string{"administrator"}}, ContextErr: ctx.Err}
	report, err := n.doctor.Examine(ctx, all.FilteredView(), "")

	// The history records what has happened. Its readers apply the acceptances that are in force then.
	for _, f := range report.Accepted {
		report.Findings = append(report.Findings, f.Finding)
	}
	return report, err
}
