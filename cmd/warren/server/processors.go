package server

import (
	"context"
	"runtime"
	"time"
)

// While a processor is free, Go wakes another thread for whatever becomes ready, and that thread mostly finds
// that the first one has done it. A message that comes alone makes a dozen things ready, one after the other:
// on a node that does little, most of its time goes there. So such a node uses one processor, and all
// as soon as there is work for more.

const (
	// workEvery is how often a node that does something looks how much that is, and restEvery one at rest.
	workEvery, restEvery = 200 * time.Millisecond, time.Second
	// workRest is a node at rest, in parts of a processor.
	workRest = 0.05
	// workLittle and workMuch are the parts of a processor below which a node uses one, and above which all.
	workLittle, workMuch = 0.55, 0.8
	// littleFor is how long a node has to do little.
	littleFor = 2 * time.Second
)

// processors decides how many processors a node uses.
type processors struct {
	one   bool
	since time.Time // when it began to do little; zero if it does not
}

// next hears how much the node does, and says whether one processor is enough.
func (p *processors) next(work float64, now time.Time) (one bool) {
	switch {
	case work > workMuch:
		p.one, p.since = false, time.Time{}
	case work > workLittle:
		p.since = time.Time{}
	case p.since.IsZero():
		p.since = now
	case now.Sub(p.since) >= littleFor:
		p.one = true
	}
	return p.one
}

// useProcessors has the process use as many processors as it has work for, until ctx ends.
func useProcessors(ctx context.Context) {
	if runtime.GOMAXPROCS(0) == 1 {
		return
	}
	p, one := processors{}, false
	before, at := processorTime(), time.Now()
	look := time.NewTimer(workEvery)
	defer look.Stop()
	for {
		select {
		case <-look.C:
		case <-ctx.Done():
			return
		}
		used, now := processorTime(), time.Now()
		work := (used - before).Seconds() / now.Sub(at).Seconds()
		before, at = used, now
		if want := p.next(work, now); want != one {
			if one = want; one {
				runtime.GOMAXPROCS(1)
			} else {
				runtime.SetDefaultGOMAXPROCS()
			}
		}
		if work < workRest {
			look.Reset(restEvery)
		} else {
			look.Reset(workEvery)
		}
	}
}
