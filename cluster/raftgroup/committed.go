package raftgroup

import (
	"context"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"os"
	"path/filepath"
	"sync"

	"github.com/hashicorp/raft"

	"warren/cluster/await"
	"warren/internal/tick"
)

const (
	// committedFile, in a group's directory, identifies a committed entry: index, term, and a CRC-32 of both.
	// Raft itself forgets the commit index at each start.
	//
	// Only checkHistory uses the file, and no entry is applied because of it, so its writes need not be
	// ordered with the log's. An old value or a missing file only hides the newest commits, and a value is
	// used only if the log has exactly that entry.
	committedFile = "committed"
	// committedEvery is the interval between writes of the file. It is synced when the group closes.
	committedEvery = tick.Base
)

// committedMark is the newest entry that this replica knows to be committed.
type committedMark struct {
	mu      sync.Mutex
	entry   entryID
	changed chan struct{} // cap 1
}

func (m *committedMark) get() entryID {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.entry
}

// raise advances the mark to an entry, unless it is already past it.
func (m *committedMark) raise(to entryID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if to.index > m.entry.index {
		m.entry = to
		await.Wake(m.changed)
	}
}

// lower moves the mark back to an earlier entry, because the log after that entry is being replaced.
func (m *committedMark) lower(to entryID) {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.entry = to
	await.Wake(m.changed)
}

// loadCommitted restores the mark that the previous process saved.
func (g *Group) loadCommitted() {
	b, err := os.ReadFile(g.committedPath())
	if err != nil || len(b) != 20 || crc32.ChecksumIEEE(b[:16]) != binary.BigEndian.Uint32(b[16:]) {
		return
	}
	id := entryID{binary.BigEndian.Uint64(b), binary.BigEndian.Uint64(b[8:])}
	var l raft.Log
	if g.stores.log.GetLog(id.index, &l) == nil && l.Term == id.term {
		g.committed.raise(id)
	}
}

// runCommittedSaver saves the mark when it changes, until ctx is done.
func (g *Group) runCommittedSaver(ctx context.Context) {
	for {
		select {
		case <-g.committed.changed:
		case <-ctx.Done():
			return
		}
		g.saveCommitted(false)
		tick.Wait(ctx, committedEvery)
	}
}

// saveCommitted writes the mark to committedFile. After a failure, as on a full disk, the file keeps an older
// mark.
func (g *Group) saveCommitted(durably bool) {
	id := g.committed.get()
	b := binary.BigEndian.AppendUint64(binary.BigEndian.AppendUint64(nil, id.index), id.term)
	f, err := os.OpenFile(g.committedPath(), os.O_WRONLY|os.O_CREATE, 0o640)
	if err == nil {
		_, err = f.Write(binary.BigEndian.AppendUint32(b, crc32.ChecksumIEEE(b)))
		if err == nil && durably {
			err = f.Sync()
		}
		err = errors.Join(err, f.Close())
	}
	if err != nil {
		g.log.Debug("the newest committed entry is not recorded", "err", err)
	}
}

func (g *Group) committedPath() string { return filepath.Join(g.env.Folder.Dir(g.gid), committedFile) }
