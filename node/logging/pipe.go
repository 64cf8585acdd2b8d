package logging

import (
	"bytes"
	"io"
	"sync"
	"time"
)

// pipeBytesMax limits the lines that wait in a Pipe.
const pipeBytesMax = 1 << 20

// Pipe writes lines in the background, to a destination whose reader may stall or go away. It drops the lines that
// it cannot hold or write. It is safe for concurrent use.
type Pipe struct {
	w        io.Writer
	onDrop   func()
	onResume func(dropped int)

	mu      sync.Mutex
	lines   [][]byte
	bytes   int           // of lines
	dropped int           // since the last call of onResume
	drained chan struct{} // closed when the writer ends; nil if none runs
}

// NewPipe returns a Pipe to w. It calls onDrop for each dropped line, which must not block. It calls onResume when w
// has caught up after dropped lines, which may write to the Pipe.
func NewPipe(w io.Writer, onDrop func(), onResume func(dropped int)) *Pipe {
	return &Pipe{w: w, onDrop: onDrop, onResume: onResume}
}

// Write queues one line. It neither blocks nor fails.
func (p *Pipe) Write(line []byte) (int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.bytes >= pipeBytesMax {
		p.dropLocked()
		return len(line), nil
	}
	p.lines = append(p.lines, bytes.Clone(line))
	p.bytes += len(line)
	if p.drained == nil {
		p.drained = make(chan struct{})
		go p.drain()
	}
	return len(line), nil
}

func (p *Pipe) dropLocked() {
	p.dropped++
	p.onDrop()
}

// drain writes each line by itself, so that the lines of several writers to one pipe do not mix.
func (p *Pipe) drain() {
	for line := p.takeLine(); line != nil; line = p.takeLine() {
		_, err := p.w.Write(line)
		dropped := p.finishLine(err)
		if dropped > 0 {
			p.onResume(dropped)
		}
	}
}

// takeLine returns nil if there is none, and the writer must then end.
func (p *Pipe) takeLine() []byte {
	p.mu.Lock()
	defer p.mu.Unlock()
	if len(p.lines) == 0 {
		close(p.drained)
		p.lines, p.drained = nil, nil
		return nil
	}
	line := p.lines[0]
	p.lines[0], p.lines = nil, p.lines[1:]
	p.bytes -= len(line)
	return line
}

// finishLine records the result of a write, and returns the number of dropped lines that can now be reported.
func (p *Pipe) finishLine(err error) (dropped int) {
	p.mu.Lock()
	defer p.mu.Unlock()
	switch {
	case err != nil:
		p.dropLocked()
	case p.bytes < pipeBytesMax/2:
		dropped, p.dropped = p.dropped, 0
	}
	return dropped
}

// Flush waits until no line is left, or until a deadline.
func (p *Pipe) Flush(deadline time.Time) {
	p.mu.Lock()
	drained := p.drained
	p.mu.Unlock()
	if drained == nil {
		return
	}
	select {
	case <-drained:
	case <-time.After(time.Until(deadline)):
	}
}
