package cluster

import (
	"errors"
	"io/fs"
	"slices"
	"sync"
	"syscall"
	"time"

	"warren/storage/vfs"
	"warren/test/harness/fault"
	"warren/test/sim/situation"
)

const (
	diskBytes     = 100 << 30
	diskFreeLimit = 1 << 30 // a node raises its alarm below it
	// alarmDelay is how long a node may take to notice a change of the free space.
	alarmDelay = time.Second
)

// space is the free space on a machine's disk. Other programs use it up, so it outlasts crashes, and a node gains
// nothing by deleting files.
type space struct {
	transient pagedFiles

	mu       sync.Mutex
	fault    fault.Fault // the latest FullDisk
	fullFrom time.Time   // until then, the free space falls from diskFreeLimit to 0
	fullTo   time.Time
	refusals []time.Time

	shortUntil time.Time // the end of the last ShortDisk
	headroom   uint64
}

// fill begins a FullDisk fault, and reports false if another still lasts.
func (s *space) fill(f fault.Fault) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	if now.Before(s.fullTo) {
		return false
	}
	s.fault, s.fullFrom, s.fullTo = f, now.Add(f.Amount), now.Add(f.Amount+f.Lasts)
	return true
}

// shorten begins a ShortDisk fault.
func (s *space) shorten(f fault.Fault) {
	s.mu.Lock()
	defer s.mu.Unlock()
	if until := time.Now().Add(f.Lasts); until.After(s.shortUntil) {
		s.shortUntil, s.headroom = until, uint64(max(0, f.Headroom))
	}
}

// endShortage ends a ShortDisk fault, and reports whether there was one.
func (s *space) endShortage() (wasShort bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	wasShort = time.Now().Before(s.shortUntil)
	s.shortUntil = time.Time{}
	return wasShort
}

// measure is the DiskSpace hook of the machine's processes.
func (s *space) measure() (free, size uint64) {
	s.mu.Lock()
	defer s.mu.Unlock()
	switch now := time.Now(); {
	case now.Before(s.fullFrom):
		return uint64(diskFreeLimit * float64(s.fullFrom.Sub(now)) / float64(s.fault.Amount)), diskBytes
	case now.Before(s.fullTo):
		return 0, diskBytes
	case now.Before(s.shortUntil):
		return diskFreeLimit + s.headroom, diskBytes
	}
	return diskBytes / 2, diskBytes
}

// check returns the error of an operation that needs space on a full disk.
func (s *space) check(op vfs.Op, name string) error {
	if op != vfs.OpWrite && op != vfs.OpCreate {
		return nil
	}
	s.mu.Lock()
	defer s.mu.Unlock()
	now := time.Now()
	isReserved := s.fault.Preallocated && op == vfs.OpWrite && isInWAL(name)
	if now.Before(s.fullFrom) || !now.Before(s.fullTo) || isReserved {
		return nil
	}
	s.refusals = append(s.refusals, now.Truncate(pollInterval))
	s.refusals = slices.Compact(s.refusals)
	err := &fs.PathError{Op: string(op), Path: name, Err: syscall.ENOSPC}
	if s.fault.Torn && op == vfs.OpWrite {
		return &vfs.PartialFailure{Err: err}
	}
	return err
}

// events returns the times at which the disk has refused writes.
func (s *space) events() (events []situation.Event) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, at := range s.refusals {
		events = append(events, situation.Event{Kind: situation.FullDisk, At: at, Places: []situation.Place{{}}})
	}
	return events
}

// fillDisks injects a FullDisk fault.
func (c *Cluster) fillDisks(f fault.Fault, target *machine) {
	defer c.endFault(c.beginFault(f))
	for _, m := range c.affectedMachines(f, target) {
		if m.space.fill(f) {
			c.journal.addEvent("the disk of %s fills up", m.name)
		}
	}
	c.sleep(f.Amount + f.Lasts + alarmDelay)
}

// shortenDisks injects a ShortDisk fault.
func (c *Cluster) shortenDisks(f fault.Fault, target *machine) {
	defer c.endFault(c.beginFault(f))
	for _, m := range c.affectedMachines(f, target) {
		m.space.shorten(f)
		c.journal.addEvent("the disk of %s is short", m.name)
	}
	c.sleep(f.Lasts)
}

// noteAlarm turns a machine's ShortDisk into a brief FullDisk. A move or a replay can hold more unwritten bytes than
// the headroom. The alarm is then correct, but would never clear, because the free space is constant.
func (c *Cluster) noteAlarm(m *machine) {
	if !m.space.endShortage() {
		return
	}
	c.goOutside(func() {
		defer c.endFault(c.beginFault(fault.Fault{Kind: fault.FullDisk}))
		c.sleep(alarmDelay)
	})
}

// mayEndOnFullDisk reports whether a full disk explains the error with which a process has ended. A node needs
// some space to start.
func (p *process) mayEndOnFullDisk(err error) bool {
	return errors.Is(err, syscall.ENOSPC) && !isClosed(p.serving)
}
