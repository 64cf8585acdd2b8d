package raftlog

import "time"

// A busy WAL accumulates unused files that wait for reuse, and files that cannot be released because an
// earlier file holds a few entries of an idle group. Both kinds are released once the WAL is idle.
const (
	// idleInterval is how long the log must go without starting a file to count as idle.
	idleInterval = 15 * time.Second
	// idleSpares is the number of spare files that an idle log keeps. With the prepared file and the rest of
	// the active one, they absorb the start of a burst while a new file is allocated.
	idleSpares = 1
	// idleFiles is how many files an idle log may use beyond twice its live size. The first and the last file
	// may be partly empty.
	idleFiles = 2
)

// idleSinceLastCheck reports whether no file has been started since the previous call.
func (rc *recycler) idleSinceLastCheck() bool {
	filesStarted := rc.filesStarted.Load()
	idle := filesStarted == rc.filesAtIdleCheck
	rc.filesAtIdleCheck = filesStarted
	return idle
}

// compactIdle releases the files that an idle log does not need. To guarantee termination, it rewrites at
// most as many files as exist when it starts.
func (rc *recycler) compactIdle() {
	rc.w.mu.Lock()
	rc.idleBudget = len(rc.w.files)
	rc.w.mu.Unlock()
	rc.cleanAll()
	rc.idleBudget = 0
	rc.dropSpares(idleSpares)
}

// dropSpares removes all but keep spare files. The prepare goroutine may take one concurrently.
func (rc *recycler) dropSpares(keep int) {
	for len(rc.spares) > keep {
		select {
		case f := <-rc.spares:
			rc.discard(f)
		default:
		}
	}
}

// isSparse reports whether garbage exceeds live data by more than idleFiles files. Compaction then frees more
// than it rewrites.
func (rc *recycler) isSparse() bool {
	w := rc.w
	w.mu.Lock()
	defer w.mu.Unlock()
	garbage, live := -idleFiles*w.opts.FileBytes, int64(0)
	for _, f := range w.files {
		garbage += f.size - f.liveBytes.Load()
		live += f.liveBytes.Load()
	}
	return garbage > live
}
