package background

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"warren/storage/vfs"
)

// Freeing space is slow where the file system discards the blocks, and the log's syncs wait for that too.
const (
	// freeStepBytes is how much is freed at once. Files are cut at its multiples, which are never inside a page or
	// folio. Linux would zero the rest of that, although a socket may still have to send it after sendfile.
	freeStepBytes = 2 << 20
	// freeWithin is the longest that a removed file keeps its space, if the disk can free it in that time.
	freeWithin = 15 * time.Second
	// closeWait is the time for a file's other users to close it. If one has not, the last of them frees it at once.
	closeWait = 250 * time.Millisecond
)

type removedFile struct {
	vfs.Unlinked
	removedAt time.Time
}

// removedFiles holds the files that have lost their names, but not their space. The kernel frees it if the process
// ends, and the file system does after a power loss.
type removedFiles struct {
	countMax                 int
	added                    chan struct{} // cap 1
	unfreedBytes, freedBytes atomic.Int64

	mu      sync.Mutex // never held during I/O
	waiting []removedFile
	stopped bool
}

func (r *removedFiles) init(countMax int) {
	r.countMax = countMax
	r.added = make(chan struct{}, 1)
}

// remove is vfs.FS.Remove, but leaves the space of large files to freeRemovedFiles.
func (s *Scheduler) remove(name string) error {
	unlinker := vfs.UnlinkerOf(s.fs)
	if unlinker == nil || !s.isPacing() {
		return s.fs.Remove(name)
	}

	files, err := unlinker.Unlink(name, freeStepBytes, s.removed.countFreePlaces())
	for _, f := range files {
		if !s.removed.add(f) {
			f.Close()
		}
	}
	return err
}

func (r *removedFiles) countFreePlaces() int {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.countMax - len(r.waiting)
}

func (r *removedFiles) add(f vfs.Unlinked) (added bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.stopped || len(r.waiting) >= r.countMax {
		return false
	}

	r.waiting = append(r.waiting, removedFile{f, time.Now()})
	r.unfreedBytes.Add(f.Size())
	signal(r.added)
	return true
}

func (r *removedFiles) takeOldest() (f removedFile, ok bool) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if len(r.waiting) == 0 {
		return removedFile{}, false
	}

	f, r.waiting[0] = r.waiting[0], removedFile{}
	r.waiting = r.waiting[1:]
	return f, true
}

// freeAll frees the files at once, and makes add refuse further ones.
func (r *removedFiles) freeAll() {
	r.mu.Lock()
	r.stopped = true
	r.mu.Unlock()

	for f, ok := r.takeOldest(); ok; f, ok = r.takeOldest() {
		r.freeRest(f)
	}
}

func (r *removedFiles) freeRest(f removedFile) {
	bytes := f.Size()
	f.Close()
	r.unfreedBytes.Add(-bytes)
}

// freeRemovedFiles frees the files in the order of their removal, until ctx ends.
func (s *Scheduler) freeRemovedFiles(ctx context.Context) {
	for {
		select {
		case <-s.removed.added:
		case <-ctx.Done():
			return
		}

		for f, ok := s.removed.takeOldest(); ok; f, ok = s.removed.takeOldest() {
			s.freeInSteps(f)
			s.removed.freeRest(f)
		}
	}
}

// freeInSteps shrinks a file until it is empty, cannot be shrunk, or its space is needed.
func (s *Scheduler) freeInSteps(f removedFile) {
	if s.isPacing() {
		time.Sleep(time.Until(f.removedAt.Add(closeWait)))
	}

	for f.Size() > 0 && s.isPacing() {
		// The later files have later deadlines, so this rate is enough for all of them.
		timeLeft := max(time.Until(f.removedAt.Add(freeWithin)), time.Millisecond)
		backlogSteps := float64(s.UnfreedBytes()) / freeStepBytes
		s.awaitStep(&s.freePace, 1, backlogSteps/timeLeft.Seconds())

		bytes := (f.Size()-1)%freeStepBytes + 1
		if f.Truncate(f.Size()-bytes) != nil {
			return
		}
		s.removed.unfreedBytes.Add(-bytes)
		s.removed.freedBytes.Add(bytes)
	}
}
