package raftlog

import "slices"

// The first write to a disk block takes twice as long as later ones, and more CPU time, because the file
// system must mark the block as used. A busy WAL should therefore reuse a few files. A file can be reused
// only after snapshots cover its entries, so the groups are asked for early snapshots, which are cheap if
// their queues are short.

// recentFiles is the number of newest files that are not yet due for recycling.
const recentFiles = 3

// signalAged signals the Aged channel of the groups with entries in f, at most once per new WAL file.
func (rc *recycler) signalAged(f *walFile) {
	filesStarted := rc.filesStarted.Load()
	if rc.filesAtAgedSignal == filesStarted {
		return
	}
	rc.filesAtAgedSignal = filesStarted
	for _, g := range rc.w.allGroups() {
		if g.hasEntriesIn(f) {
			signal(g.agedCh)
		}
	}
}

// Aged returns a channel that is signaled when the group has entries in a file that is due for recycling. The
// group should then take a snapshot if that is cheap.
func (g *GroupLog) Aged() <-chan struct{} { return g.agedCh }

// RecentEntryCount returns how many of the newest entries are in files that are not due for recycling.
func (g *GroupLog) RecentEntryCount() (count uint64) {
	w := g.wal
	w.mu.Lock()
	oldestRecentSeq := w.files[max(0, len(w.files)-recentFiles)].seq
	w.mu.Unlock()
	g.mu.RLock()
	defer g.mu.RUnlock()
	for _, r := range slices.Backward(g.refs) {
		if r.file.seq < oldestRecentSeq {
			break
		}
		count++
	}
	return count
}

// BytesBefore returns the disk space used by the entries, excluding the given number of newest ones.
func (g *GroupLog) BytesBefore(newest uint64) int64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	bytes := g.liveBytes.Load()
	for _, r := range g.refs[len(g.refs)-int(min(newest, uint64(len(g.refs)))):] {
		bytes -= r.diskSize()
	}
	return bytes
}
