package cluster

import (
	"strings"
	"sync"
	"time"

	"warren/storage/vfs"
)

// transientDir is in the path of the files to which a node pages its transient queues.
const transientDir = "/transient/"

// Period is a span of simulated time.
type Period struct{ From, To time.Time }

// pagedFiles observes the files of a machine's transient queues.
type pagedFiles struct {
	mu     sync.Mutex
	byName map[string]Period // from the first write to the last read
}

func (p *pagedFiles) observe(op vfs.Op, name string) {
	if !strings.Contains(name, transientDir) {
		return
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.byName == nil {
		p.byName = map[string]Period{}
	}

	period, isWritten := p.byName[name]
	switch {
	case op == vfs.OpWrite && !isWritten:
		p.byName[name] = Period{From: time.Now()}
	case op == vfs.OpRead && isWritten:
		p.byName[name] = Period{period.From, time.Now()}
	}
}

// PagedPeriods returns when nodes have had bodies of transient queues on disk that they later read back.
func (c *Cluster) PagedPeriods() (periods []Period) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, m := range c.machines {
		files := &m.space.transient
		files.mu.Lock()
		for _, period := range files.byName {
			if !period.To.IsZero() {
				periods = append(periods, period)
			}
		}
		files.mu.Unlock()
	}
	return periods
}
