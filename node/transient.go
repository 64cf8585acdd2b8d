package node

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"warren/broker/shard"
	"warren/internal/budget"
	"warren/internal/tuning"
	"warren/storage/segment"
	"warren/storage/vfs"
)

const (
	// transientDir is the directory in the data directory to which transient queues are paged out.
	transientDir = "transient"
	// Near the disk alarm and during it, the files of transient queues are compacted below these utilizations.
	transientShortagePercent, transientAlarmPercent = 50, 90
	// transientReclaimWait is how long they may delay the reclaiming of other space.
	transientReclaimWait = 3 * time.Second
)

// newTransientPager returns the pager of transient and exclusive queues. It is separate from that of durable queues, so
// that neither kind waits for the backlog of the other.
func (n *Node) newTransientPager(files vfs.FS) *segment.Pager {
	tuned := n.cfg.Tuning.Limits
	limits := segment.Limits{Account: n.alarm.Budget.Account(budget.MemoryQueues)}
	if tuned.BodyMemoryBytes > 0 {
		limits.CacheBytes = tuning.Lower(tuned.BodyMemoryBytes, segment.CacheOfLimit(limits.Account.Limit()))
	}

	disk := segment.Scratch{Dir: filepath.Join(n.cfg.DataDir, transientDir), CheckWrite: n.checkTransientPageOut}
	p := segment.NewScratchPager(files, disk, limits, shard.BodySense(), n.slog.With("queues", "transient"))
	p.Tune(tuned)
	p.FitDisk(n.cluster.DiskBytes())
	return p
}

// checkTransientPageOut returns why transient queues must not be paged out, or nil.
func (n *Node) checkTransientPageOut() error {
	if !n.diskKeeper.MayPage(n.transientPager.ScratchBytes()) {
		return errors.New("the disk has too little free space")
	}
	return nil
}

// reclaimTransient deletes and compacts the files of transient queues, and reports whether another call may free more.
func (n *Node) reclaimTransient(ctx context.Context, alarm bool) (more bool) {
	if n.transientPager.ScratchBytes() == 0 {
		return false
	}

	limits := segment.Compaction{BelowPercent: transientShortagePercent, Bytes: n.copyBytesMax()}
	if alarm {
		limits = segment.Compaction{BelowPercent: transientAlarmPercent, Bytes: n.diskMeter.Measure().Available() / 2}
	}

	ctx, cancel := context.WithTimeout(ctx, transientReclaimWait)
	defer cancel()
	compacted, _ := n.transientPager.CompactScratch(ctx, limits) // after an error, the next check tries again
	return compacted.Files > 0
}
