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
	// busySampleInterval is how often a node that does something looks how much that is, and idleSampleInterval one at rest.
	busySampleInterval, idleSampleInterval = 200 * time.Millisecond, time.Second
	// loadIdle is a node at rest, in parts of a processor.
	loadIdle = 0.05
	// loadLow and loadHigh are the parts of a processor below which a node uses one, and above which all.
	loadLow, loadHigh = 0.55, 0.8
	// lowLoadDelay is how long a node has to do little.
	lowLoadDelay = 2 * time.Second
)

// procsTuner decides how many processors a node uses.
type procsTuner struct {
	single   bool
	lowSince time.Time // when it began to do little; zero if it does not
}

// next hears how much the node does, and says whether one processor is enough.
func (p *procsTuner) next(load float64, now time.Time) (one bool) {
	switch {
	case load > loadHigh:
		p.single, p.lowSince = false, time.Time{}
	case load > loadLow:
		p.lowSince = time.Time{}
	case p.lowSince.IsZero():
		p.lowSince = now
	case now.Sub(p.lowSince) >= lowLoadDelay:
		p.single = true
	}
	return p.single
}

// tuneGOMAXPROCS has the process use as many processors as it has work for, until ctx ends.
func tuneGOMAXPROCS(ctx context.Context) {
	if runtime.GOMAXPROCS(0) == 1 {
		return
	}
	p, one := procsTuner{}, false
	before, at := processorTime(), time.Now()
	timer := time.NewTimer(busySampleInterval)
	defer timer.Stop()
	for {
		select {
		case <-timer.C:
		case <-ctx.Done():
			return
		}
		used, now := processorTime(), time.Now()
		load := (used - before).Seconds() / now.Sub(at).Seconds()
		before, at = used, now
		if want := p.next(load, now); want != one {
			if one = want; one {
				runtime.GOMAXPROCS(1)
			} else {
				runtime.SetDefaultGOMAXPROCS()
			}
		}
		if load < loadIdle {
			timer.Reset(idleSampleInterval)
		} else {
			timer.Reset(busySampleInterval)
		}
	}
}
