package raftlog

import "slices"

// The first write to a block takes twice as long as a later one, and more of the processor: the
// file system has to note that the block is in use. So a busy log should turn over in a few files.
// It can if its groups take snapshots early, which costs those with short queues little.

// recentFiles is how many of the newest files nobody is asked to let go of.
const recentFiles = 3

// signalAged tells the groups whose entries are in f that it is old, once for each file that is begun.
func (k *recycler) signalAged(f *walFile) {
	started := k.started.Load()
	if k.startedAtAgedSignal == started {
		return
	}
	k.startedAtAgedSignal = started
	for _, g := range k.w.allGroups() {
		if g.hasEntriesIn(f) {
			signal(g.aged)
		}
	}
}

// Aged says that this group's log reaches into a file that could be used again. A snapshot
// is welcome if it is cheap.
func (g *GroupLog) Aged() <-chan struct{} { return g.aged }

// Young is how many of the newest entries are in files that are not due to be used again.
func (g *GroupLog) Young() (count uint64) {
	w := g.wal
	w.mu.Lock()
	from := w.files[max(0, len(w.files)-recentFiles)].seq
	w.mu.Unlock()
	g.mu.RLock()
	defer g.mu.RUnlock()
	for _, r := range slices.Backward(g.refs) {
		if r.file.seq < from {
			break
		}
		count++
	}
	return count
}

// BytesBefore is the room that entries take in files, but for so many of the newest.
func (g *GroupLog) BytesBefore(newest uint64) int64 {
	g.mu.RLock()
	defer g.mu.RUnlock()
	bytes := g.live.Load()
	for _, r := range g.refs[len(g.refs)-int(min(newest, uint64(len(g.refs)))):] {
		bytes -= r.diskSize()
	}
	return bytes
}
