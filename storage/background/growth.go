package background

import (
	"path/filepath"
	"time"
)

// A backlog that only grows will be flushed anyway. Flushing it as it arrives is gentlest, and leaves little for a
// snapshot, or for another program that syncs the disk. A directory has such a backlog if it has gained more than a
// segment for growthTimeMin, and has lost no file meanwhile.
const (
	growthTimeMin  = 10 * time.Second
	growthStepsMin = 160
)

// growth describes the writes to a directory since it has lost a file, or was quiet for growthTimeMin.
type growth struct {
	bytes           int64
	beganAt, lastAt time.Time
}

func (g *growth) add(bytes int64, now time.Time) {
	if now.Sub(g.lastAt) >= growthTimeMin {
		*g = growth{beganAt: now}
	}
	g.bytes += bytes
	g.lastAt = now
}

func (g *growth) isLasting(stepBytes int64) bool {
	return g.bytes >= growthStepsMin*stepBytes && g.lastAt.Sub(g.beganAt) >= growthTimeMin
}

// growthByDir is guarded by unflushedFiles.mu.
type growthByDir map[string]*growth

// of returns the growth of the directory of a file.
func (all growthByDir) of(name string) *growth {
	dir := filepath.Dir(name)
	if all[dir] == nil {
		all[dir] = &growth{}
	}
	return all[dir]
}

// end is called when a file is removed.
func (all growthByDir) end(name string) {
	if g := all[filepath.Dir(name)]; g != nil {
		*g = growth{}
	}
}

// dropQuiet forgets the directories whose files unflushedFiles has forgotten.
func (all growthByDir) dropQuiet(files map[string]*unflushedFile) {
	inUse := map[*growth]bool{}
	for _, f := range files {
		inUse[f.growth] = true
	}

	for dir, g := range all {
		if !inUse[g] {
			delete(all, dir)
		}
	}
}
