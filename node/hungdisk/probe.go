package hungdisk

import (
	"errors"
	"path/filepath"
	"sync"
	"time"

	"warren/internal/remote"
	"warren/node/peers"
	"warren/storage/vfs"
)

const (
	// ProbeFile is the name of the file that a probe writes. It is in the data directory, and only during the probe.
	ProbeFile = "disk-probe"
	// probeTimeout is how long a working disk may take for a probe.
	probeTimeout = 1500 * time.Millisecond
)

var probeCall = remote.JSON[struct{}, diskState](peers.DiskProbe)

// diskState is the result of a probe.
type diskState string

const (
	diskWorks   diskState = "works"
	diskStalled diskState = "stalled"
	// diskUnknown means that the node responds, but cannot write the file.
	diskUnknown diskState = "unknown"
)

// prober tests this node's disk. It has at most one write in progress, however many peers ask.
type prober struct {
	files vfs.FS
	path  string

	mu      sync.Mutex
	current *probeWrite // nil between writes
}

type probeWrite struct {
	deadline time.Time
	done     chan struct{}
	err      error // set before done is closed
}

func newProber(files vfs.FS, dir string) *prober {
	return &prober{files: files, path: filepath.Join(dir, ProbeFile)}
}

// probe returns within probeTimeout.
func (p *prober) probe() diskState {
	w := p.startOrJoinWrite()
	select {
	case <-w.done:
	case <-time.After(time.Until(w.deadline)):
		return diskStalled
	}
	if w.err != nil {
		return diskUnknown
	}
	return diskWorks
}

// stalledFor returns for how long an overdue write has waited, or 0 if there is none.
func (p *prober) stalledFor() time.Duration {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current == nil || time.Now().Before(p.current.deadline) {
		return 0
	}
	return probeTimeout + time.Since(p.current.deadline)
}

func (p *prober) startOrJoinWrite() *probeWrite {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.current != nil {
		return p.current
	}

	w := &probeWrite{deadline: time.Now().Add(probeTimeout), done: make(chan struct{})}
	p.current = w
	go func() { // ends when the disk responds
		w.err = p.writeFile()
		p.mu.Lock()
		defer p.mu.Unlock()
		p.current = nil
		close(w.done)
	}()
	return w
}

func (p *prober) writeFile() error {
	f, err := p.files.Create(p.path)
	if err != nil {
		return err
	}
	_, err = f.Write([]byte(ProbeFile))
	if err == nil {
		err = f.SyncData()
	}
	return errors.Join(err, f.Close(), p.files.Remove(p.path))
}
