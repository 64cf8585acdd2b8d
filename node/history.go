package node

import (
	"context"
	"errors"
	"path/filepath"

	"warren/cluster"
	"warren/cluster/identity"
	"warren/fsm/meta"
	"warren/management/api"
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
		Disk:           n.alarm.Disk,
		Serving:        n.serving.Load,
		Usage:          n.usageOf,
		Trends:         n.trends,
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

// trends implements history.Config.Trends. The statistics are built after the history.
func (n *Node) trends(ctx context.Context, objects []api.ObjectRef, r api.Ranges) []api.Trends {
	return n.history.Trends(ctx, objects, r)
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

// reclaimDisk implements alarm.Monitor.Reclaim.
func (n *Node) reclaimDisk(ctx context.Context, alarm bool) (more bool) {
	n.recorder.Reclaim()
	more = n.reclaimTransient(ctx, alarm)

	followsErasure := n.roomMaker.BeginReclaim()
	if followsErasure {
		defer func() { n.roomMaker.EndReclaim(n.cluster.RetainedBytes()) }()
	}

	// The watcher must also learn of a reclaim during an alarm, which can last although the disk has a little headroom.
	isUrgent := n.shortage.TakeUrgency()
	how := cluster.Reclaiming{IsUrgent: isUrgent || followsErasure, CopyBytesMax: n.copyBytesMax}
	if alarm {
		how = cluster.Reclaiming{IsUrgent: true}
	}

	more = n.cluster.Reclaim(ctx, how) || more
	if isUrgent {
		n.shortage.NoteReclaimed(n.alarm.DiskHeadroom())
	}
	return more
}

// copyBytesMax returns what a compaction may write before the disk alarm. The copies take space before the originals are
// deleted, and must leave enough for the log and for the messages that arrive meanwhile.
func (n *Node) copyBytesMax() int64 { return n.alarm.DiskHeadroom() / 3 }
