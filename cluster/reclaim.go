package cluster

import (
	"context"
	"math"

	"warren/cluster/raftgroup"
	"warren/storage/raftlog"
	"warren/storage/vfs"
)

// Reclaiming says how Reclaim may work.
type Reclaiming struct {
	// IsUrgent means that publishers are blocked, so that small gains are worth many writes.
	IsUrgent bool
	// CopyBytesMax, if set, limits what a group may copy in order to free more.
	CopyBytesMax func() int64
}

// Reclaim takes one step towards freeing the disk space that no message needs, and reports whether another
// should follow at once. The groups take turns, because each needs free space to work in.
func (c *Cluster) Reclaim(ctx context.Context, how Reclaiming) (more bool) {
	shortage := raftgroup.Shortage{Alarm: how.IsUrgent, FreeBytes: c.freeBytesOrZero, CopyBytesMax: c.shareCopyBytes(how.CopyBytesMax)}
	if !how.IsUrgent {
		shortage.GainMin = raftlog.FileBytesFor(c.DiskBytes())
	}
	var stalled []raftgroup.Reclaimed
	for _, g := range c.groups.all() {
		r := g.Reclaim(ctx, shortage)
		if !r.Progressed {
			stalled = append(stalled, r)
		} else if r.GarbageBytes > 0 {
			more = true
		}
	}
	if c.wal != nil {
		c.wal.Shrink(c.freeBytesOrZero())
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

// RetainedBytes returns the unused space in the groups' files that the last Reclaim has left.
func (c *Cluster) RetainedBytes() (bytes int64) {
	for _, g := range c.groups.all() {
		bytes += g.RetainedBytes()
	}
	return bytes
}

// releaseLogReserve gives up the WAL's unused files if the groups can free more than that with their space.
// Another program may have taken all other space, including that of the ballast.
func (c *Cluster) releaseLogReserve(stalled []raftgroup.Reclaimed) (released bool) {
	free, reserve := c.freeBytesOrZero(), c.wal.ReserveBytes()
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

// UsualLogBytes returns the space of the files that a busy WAL always has. It allocates and frees them one by one.
func (c *Cluster) UsualLogBytes() int64 {
	const usualFiles = 4
	return usualFiles * raftlog.FileBytesFor(c.DiskBytes())
}

// SurplusLogBytes returns the space that the WAL takes beyond UsualLogBytes. Snapshots will free it.
func (c *Cluster) SurplusLogBytes() int64 {
	if c.wal == nil {
		return 0
	}
	return max(0, c.wal.Stats().FileBytes-c.UsualLogBytes())
}

// DiskBytes returns the size of the data directory's disk. A disk that cannot be measured counts as large.
func (c *Cluster) DiskBytes() int64 {
	_, size, err := c.diskSpace()
	if err != nil || size == 0 {
		return math.MaxInt64
	}
	return int64(min(size, math.MaxInt64))
}

// freeBytesMin returns the space that an incoming snapshot must leave free.
func (c *Cluster) freeBytesMin() int64 { return min(raftlog.WALFileBytes, c.DiskBytes()/64) }

// freeBytes returns the free space on the data directory's disk.
func (c *Cluster) freeBytes() (uint64, error) {
	free, _, err := c.diskSpace()
	return free, err
}

func (c *Cluster) freeBytesOrZero() int64 {
	free, err := c.freeBytes()
	if err != nil {
		return 0
	}
	return int64(min(free, math.MaxInt64/2))
}

func (c *Cluster) diskSpace() (free, size uint64, err error) {
	measure := c.cfg.Tuning.DiskSpace
	if measure != nil {
		free, size = measure()
		return free, size, nil
	}
	return vfs.Space(c.cfg.DataDir)
}
