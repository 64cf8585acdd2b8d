package background

import (
	"context"
	"fmt"
	"time"

	"warren/internal/tick"
)

const (
	// flushAge is how long less than a step stays in the page cache.
	flushAge = 20 * time.Second
	// Less than 1/restDivisor of a step is left to the kernel, which flushes many small files with fewer requests.
	restDivisor = 16
	// flushInterval is how often whole steps are flushed. Data that waits would stall the log whenever another program
	// syncs the disk.
	flushInterval = 250 * time.Millisecond
	// flushHorizon sets the least rate, at which all unflushed data of a kind would be flushed in that time.
	flushHorizon = 8 * time.Second
)

func (s *Scheduler) awaitFlushStep(kind Kind, step span) {
	if kind == Transfers {
		return
	}

	backlogSteps := float64(s.unflushed.bytesOf(kind)) / float64(s.stepBytes)
	s.awaitStep(&s.flushPace, float64(step.bytes())/float64(s.stepBytes), backlogSteps/flushHorizon.Seconds())
}

// flushOldData flushes the data that no caller has flushed, until ctx ends. It does not wake while there is none.
func (s *Scheduler) flushOldData(ctx context.Context) {
	for {
		select {
		case <-s.unflushed.added:
		case <-ctx.Done():
			return
		}

		for remain := true; remain && tick.Wait(ctx, flushInterval); {
			var files []*unflushedFile
			files, remain = s.unflushed.listByAge(s.stepBytes)
			for _, f := range files {
				s.flushFile(ctx, f)
			}
		}
	}
}

// flushFile flushes at most the data that a file has now. Later data waits for the next pass, and so for the other files.
func (s *Scheduler) flushFile(ctx context.Context, f *unflushedFile) {
	for left := s.unflushed.bytesToFlush(f, s.stepBytes); left > 0; left -= s.stepBytes {
		if ctx.Err() != nil {
			return
		}

		bytes := min(left, s.stepBytes)
		s.awaitFlushStep(f.kind, span{0, bytes})

		step, ok := s.unflushed.beginStep(f, bytes, bytes == left)
		if !ok {
			return
		}
		s.unflushed.endStep(f, step, s.flushStep(f.name, step))
	}
}

// flushStep has a descriptor of its own, and only briefly, so that the file's owner can close and remove it at any time.
func (s *Scheduler) flushStep(name string, step span) stepResult {
	file, err := s.fs.Open(name)
	if err != nil {
		return stepResult{}
	}
	defer file.Close() // it is read-only

	if err := file.WriteOut(step.from, step.to); err != nil {
		return stepResult{isOpened: true, err: fmt.Errorf("flush %s: %w", name, err)}
	}
	return stepResult{isOpened: true}
}
