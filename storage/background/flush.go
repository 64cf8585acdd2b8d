package background

import (
	"context"
	"fmt"
	"time"

	"warren/internal/tick"
)

const (
	// flushAge is how long a file stays in the page cache at most. A backlog that is consumed within seconds is
	// written only if a snapshot needs it. Linux would flush the whole file at once after 30 s.
	flushAge = 20 * time.Second
	// Data beyond 1/unflushedDivisor of the memory is flushed sooner. Linux would begin at a tenth of the memory that
	// programs leave, and at full speed.
	unflushedDivisor = 16
	// Less than 1/restDivisor of a step is left to the kernel, which flushes many small files with fewer requests.
	restDivisor = 16
	// flushInterval is how often the new data of older files is flushed.
	flushInterval = time.Second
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

// flushOldData flushes the data that no caller has flushed in time, until ctx ends. It does not wake while there is none.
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
				s.flushIfDue(ctx, f)
			}
		}
	}
}

// flushIfDue flushes at most the data that a file has now. Later data waits for the next pass, and so for the other files.
func (s *Scheduler) flushIfDue(ctx context.Context, f *unflushedFile) {
	for left := s.unflushed.bytesToFlush(f, s.stepBytes); left > 0; left -= s.stepBytes {
		if ctx.Err() != nil || !s.unflushed.isDue(f, s.stepBytes, s.unflushedBytesMax) {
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
