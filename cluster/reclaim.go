package cluster

import (
	"context"

	"warren/cluster/raftgroup"
	"warren/storage/raftlog"
)

// Reclaiming says how Reclaim may work.
type Reclaiming struct {
	// IsUrgent means that publishers are blocked, so that small gains are worth many writes.
	IsUrgent bool
	// CopyBytesMax, if set, limits what a group may copy in order to free more.
	CopyBytesMax func() int64
}

// Reclaim takes one step towards freeing the disk space that no message needs, and reports whether another
// should follow, or is unfinished. The groups take turns, because each needs free space to work in.
func (c *Cluster) Reclaim(ctx context.Context, how Reclaiming) (more bool) {
	shortage := raftgroup.Shortage{Alarm: how.IsUrgent, FreeBytes: c.freeBytes, CopyBytesMax: c.shareCopyBytes(how.CopyBytesMax)}
	if !how.IsUrgent {
		shortage.GainMin = raftlog.FileBytesFor(c.DiskBytes())
	}
	var stalled []raftgroup.Reclaimed
	for _, g := range c.groups.all() {
		r := g.Reclaim(ctx, shortage)
		more = more || g.IsReclaiming()
		if !r.Progressed {
			stalled = append(stalled, r)
		} else if r.GarbageBytes > 0 {
			more = true
		}
	}
	if c.wal != nil {
		c.wal.Shrink(c.freeBytes())
		more = more || c.releaseLogReserve(stalled)
	}
	return more
}

// shareCopyBytes halves the limit of a step for each other step that is unfinished. Reclaim does not wait for a slow step,
// whose copies may not have been written yet. Several steps would otherwise each count on the same free space.
func (c *Cluster) shareCopyBytes(bytesMax func() int64) func() int64 {
	if bytesMax == nil {
		return nil
	}

	return func() int64 {
		steps := 0 // including the caller's
		for _, g := range c.groups.all() {
			if g.IsReclaiming() {
				steps++
			}
		}
		return bytesMax() >> max(0, steps-1)
	}
}

// releaseLogReserve gives up the WAL's unused files if the groups can free more than that with their space.
// Another program may have taken all other space, including that of the ballast.
func (c *Cluster) releaseLogReserve(stalled []raftgroup.Reclaimed) (released bool) {
	free, reserve := c.freeBytes(), c.wal.ReserveBytes()
	garbage := int64(0)
	for _, r := range stalled {
		lacksSpace := free < r.NeededBytes+reserve
		if lacksSpace && r.NeededBytes <= free+reserve {
			garbage += r.GarbageBytes
		}
	}
	if reserve == 0 || garbage <= reserve {
		return false
	}
	c.wal.ReleaseReserve()
	return true
}

// LogBytes returns the space that the WAL takes.
func (c *Cluster) LogBytes() int64 {
	if c.wal == nil {
		return 0
	}
	return c.wal.Stats().FileBytes
}

// DiskBytes returns the size of the data directory's disk.
func (c *Cluster) DiskBytes() int64 {
	_, size := c.cfg.DiskSpace()
	return size
}

// IncomingBytes returns what the snapshots that this node is receiving have yet to write.
func (c *Cluster) IncomingBytes() int64 { return c.incoming.Bytes() }

// freeBytesMin returns the space that incoming snapshots must leave free, because the process exits if its log cannot grow.
func (c *Cluster) freeBytesMin() int64 { return min(raftlog.WALFileBytes, c.DiskBytes()/64) }

// usableBytes returns what incoming snapshots may take.
func (c *Cluster) usableBytes() int64 { return c.freeBytes() - c.freeBytesMin() }

// freeBytes returns the free space on the data directory's disk.
func (c *Cluster) freeBytes() int64 {
	free, _ := c.cfg.DiskSpace()
	return free
}
