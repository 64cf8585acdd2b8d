package raftlog

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"
	"strconv"
	"strings"

	"warren/storage/vfs"
)

// Recovery reads all files once, in order. What it must tell apart is the end
// of what was written, which a crash may have torn and nobody was answered for,
// from damage to what somebody was answered for:
//
//   - Every write begins with a batch record, and was begun when all before it
//     in its file was synced. So a bad record with a good batch record anywhere
//     behind it is damage; one with none is the end of the last file.
//   - The first batch record of a file says where the file before it ends. It
//     was written after the last answer for that file, or by a recovery that had
//     found its end; so a bad record before that end is damage, and what is
//     behind the end is nothing.
//
// The last write before a crash has nothing behind it: damage to it looks like
// a torn write. Close and OpenWAL write a batch record, so that this is so only
// for a process that was killed and a disk that went bad before its next start.
//
// A bad payload under a good header damages one group. Behind a bad header
// records could be missed of any group, so that all are damaged. Recovery goes
// on at the next batch record all the same, for a group whose log was dropped
// behind the damage: that one needs nothing of what lies before.

// readAheadBytes is how much recovery reads at once.
const readAheadBytes = 1 << 20

// reader reads a file from its beginning to its end.
type reader struct {
	f    vfs.File
	size int64
	buf  []byte
	base int64 // offset of buf
}

// peek returns n bytes at off, or fewer at the end of the file, until the next call.
func (r *reader) peek(off int64, n int64) ([]byte, error) {
	n = max(0, min(n, r.size-off))
	if off < r.base || off+n > r.base+int64(len(r.buf)) {
		want := min(max(n, readAheadBytes), r.size-off)
		if int64(cap(r.buf)) < want {
			r.buf = make([]byte, want)
		}
		r.buf, r.base = r.buf[:want], off
		if got, err := r.f.ReadAt(r.buf, off); int64(got) < want {
			r.buf = r.buf[:0]
			return nil, fmt.Errorf("read at %d: %w", off, err)
		}
	}
	return r.buf[off-r.base:][:n], nil
}

// readHeader reads the header of the record at off.
func (r *reader) readHeader(off int64, seed uint32) (record, bool, error) {
	b, err := r.peek(off, recordHead)
	if err != nil {
		return record{}, false, err
	}
	rec, ok := readHead(b, seed)
	return rec, ok && rec.diskSize() <= r.size-off, nil
}

// findBatches finds the batch records at off or behind it: where the first one
// begins, and where the last one ends; 0 if there is none. Most of what it looks
// at is the empty rest of a file, at every start.
func (r *reader) findBatches(off int64, seed uint32) (first, end int64, err error) {
	for off+recordHead <= r.size {
		data, err := r.f.Data(off)
		if err != nil {
			return 0, 0, err
		}
		off += max(0, data-recordHead-off) &^ 7 // a record may begin with zeros
		b, err := r.peek(off, readAheadBytes)
		if err != nil {
			return 0, 0, err
		}
		for ; len(b) >= recordHead; b, off = b[8:], off+8 {
			if !looksLikeBatchAt(b, off) {
				continue
			}
			if _, ok := readHead(b, seed); ok {
				if end = off + recordHead; first == 0 {
					first = off
				}
			}
		}
	}
	return first, end, nil
}

// recoveredFile is a file as recovery meets it.
type recoveredFile struct {
	*walFile
	used      bool   // it holds records, or did
	intact    bool   // its first batch record can be read
	prevSeq   uint64 // what that record says
	prevEnd   int64
	badHeader bool  // its header cannot be read, and so nothing in it
	lossErr   error // why records may be missing in it, or before it
}

// recover reads the files and fills in the groups, and returns the number for
// the next file. Files that were never used, and spare ones, are removed.
func (w *WAL) recover() (next uint64, err error) {
	names, err := w.fs.List(w.dir)
	if err != nil {
		return 0, err
	}
	next = 1
	var files []recoveredFile
	removed := false
	for _, name := range names {
		seq, err := strconv.ParseUint(strings.TrimSuffix(name, walSuffix), 16, 64)
		if err != nil || !strings.HasSuffix(name, walSuffix) {
			if strings.HasSuffix(name, newSuffix) || strings.HasSuffix(name, spareSuffix) {
				removed = true
				if err := w.fs.Remove(filepath.Join(w.dir, name)); err != nil {
					return 0, err
				}
			}
			continue
		}
		f, err := w.openForRecovery(seq, filepath.Join(w.dir, name))
		if err != nil {
			return 0, err
		}
		next = max(next, seq+1)
		files = append(files, f)
	}
	slices.SortFunc(files, func(a, b recoveredFile) int { return cmp.Compare(a.seq, b.seq) })
	for _, f := range files {
		if f.used {
			continue
		}
		if i := slices.IndexFunc(files, func(o recoveredFile) bool { return o.intact && o.prevSeq == f.seq }); i >= 0 {
			files[i].lossErr = fmt.Errorf("%s: the previous file, %s, is empty: %w", files[i].path, f.path, ErrDamaged)
			continue
		}
		removed = true
		if err := w.fs.Remove(f.path); err != nil {
			return 0, err
		}
	}
	used := slices.DeleteFunc(slices.Clone(files), func(f recoveredFile) bool { return !f.used })
	w.fresh = len(used) == 0
	if removed {
		if err := w.fs.SyncDir(w.dir); err != nil {
			return 0, err
		}
	}
	if err := w.replay(used); err != nil {
		return 0, err
	}
	w.finishRecovery()
	w.files = w.files[:0] // from here on these alone are to be closed
	for _, f := range files {
		if f.used {
			w.files = append(w.files, f.walFile)
		} else {
			err = errors.Join(err, f.f.Close())
		}
	}
	return next, err
}

// openForRecovery opens a file and finds out whether it was used.
func (w *WAL) openForRecovery(seq uint64, path string) (recoveredFile, error) {
	f, err := w.fs.Edit(path)
	if err != nil {
		return recoveredFile{}, err
	}
	file := recoveredFile{walFile: &walFile{seq: seq, path: path, f: f}}
	w.files = append(w.files, file.walFile) // to be closed; recover sets the list anew
	// An older page in the cache would pass for the end of the log; see ref.read.
	if err := f.DropCache(); err != nil {
		w.opts.Log.Warn("failed to evict a Raft log file from the page cache", "file", path, "err", err)
	}
	f.BypassCache() // for when it is used again
	if file.size, err = f.Size(); err != nil {
		return recoveredFile{}, err
	}
	r := &reader{f: f, size: file.size}
	b, err := r.peek(0, headerBytes)
	if err != nil {
		return recoveredFile{}, fmt.Errorf("%s: %w", path, err)
	}
	headerSeq, seed, ok := readFileHeader(b)
	if !ok || headerSeq != seq {
		// A file gets its name after its header is synced.
		file.used, file.badHeader = true, true
		file.lossErr = fmt.Errorf("%s: the file's header: %w", path, ErrDamaged)
		return file, nil
	}
	file.seed = seed
	rec, ok, err := r.readHeader(headerBytes, seed)
	if err != nil {
		return recoveredFile{}, fmt.Errorf("%s: %w", path, err)
	}
	if ok && rec.kind == kindBatch && rec.index == headerBytes {
		file.used, file.intact, file.prevSeq, file.prevEnd = true, true, rec.gid, int64(rec.term)
		return file, nil
	}
	_, end, err := r.findBatches(headerBytes, seed)
	if err != nil {
		return recoveredFile{}, fmt.Errorf("%s: %w", path, err)
	}
	if file.used = end > 0; file.used {
		file.lossErr = fmt.Errorf("%s at %d: %w", path, headerBytes, ErrDamaged)
	}
	return file, nil
}

// markAllCorrupt marks every group as damaged, but those that are dropped later on.
func (w *WAL) markAllCorrupt(err error) {
	clear(w.rebuilt)
	if w.damage == nil {
		w.damage = err
	}
}

// replay reads the used files in order.
func (w *WAL) replay(files []recoveredFile) error {
	for i, f := range files {
		f.hasRecords.Store(true)
		if i > 0 && f.intact && f.prevSeq != files[i-1].seq {
			w.markAllCorrupt(fmt.Errorf("%s: the previous file, number %x, is missing: %w", f.path, f.prevSeq, ErrDamaged))
		}
		if f.lossErr != nil {
			w.markAllCorrupt(f.lossErr)
		}
		last := i == len(files)-1
		end := int64(-1)
		if !last && files[i+1].intact && files[i+1].prevSeq == f.seq {
			end = files[i+1].prevEnd
		}
		newest := end
		if f.badHeader {
			end = f.size // so that the next start finds the damage, too
			newest = end
		} else {
			var err error
			if newest, end, err = w.replayFile(f.walFile, end); err != nil {
				return fmt.Errorf("%s: %w", f.path, err)
			}
		}
		if last {
			if err := f.persistLastWrite(newest, end); err != nil {
				return fmt.Errorf("%s: %w", f.path, err)
			}
			w.prevSeq, w.prevEnd = f.seq, end
		}
	}
	return nil
}

// persistLastWrite makes the newest write of the last file durable: what a killed process
// wrote and did not sync was found now, and will be answered for. All before it
// was synced when it began.
//
// A sync alone would not do. One that fails ends the process, and leaves pages
// that are not on disk and that the kernel takes for clean: this process has read
// them, and no sync of its own would write them. So they are written again, each
// byte in its place: a crash meanwhile leaves what it might have left before.
func (f *recoveredFile) persistLastWrite(from, end int64) error {
	r := &reader{f: f.f, size: f.size}
	for from < end {
		b, err := r.peek(from, min(readAheadBytes, end-from))
		if err == nil {
			_, err = f.f.WriteAt(b, from)
		}
		if err != nil {
			return err
		}
		from += int64(len(b))
	}
	return f.f.SyncData()
}

// replayFile applies a file's records up to end, or to the end that it finds
// if end is negative, and returns where the newest write begins, and the end.
func (w *WAL) replayFile(f *walFile, end int64) (newest, _ int64, err error) {
	r := &reader{f: f.f, size: f.size}
	off := int64(headerBytes)
	newest = off
	next, synced := int64(-1), int64(0) // the next batch record and the end of the last one, once they were looked for
	for end < 0 || off < end {
		rec, headerOK, payloadOK, err := r.readRecord(off, f.seed)
		if err != nil {
			return 0, 0, err
		}
		if !payloadOK {
			if next != 0 && next <= off {
				if next, synced, err = r.findBatches(off+8, f.seed); err != nil {
					return 0, 0, err
				}
			}
			switch {
			case end < 0 && next == 0 && off >= synced:
				return newest, off, nil // the end, torn or not
			case !headerOK:
				w.markAllCorrupt(fmt.Errorf("%s at %d: %w", f.path, off, ErrDamaged))
				if next == 0 || end >= 0 && next >= end {
					return newest, max(end, off), nil
				}
				off = next
				continue
			}
			w.markGroupCorrupt(rec.gid, fmt.Errorf("%s at %d: %w", f.path, off, ErrDamaged))
		}
		if rec.kind == kindBatch {
			newest = off
		}
		w.replayRecord(&rec, f, off)
		off += rec.diskSize()
	}
	if off != end {
		w.markAllCorrupt(fmt.Errorf("%s at %d: the last record extends past the end of the file at %d: %w", f.path, off, end, ErrDamaged))
	}
	return newest, end, nil
}

// readRecord reads the record at off. ok says that its header is good, and whole
// that its payload is, too.
func (r *reader) readRecord(off int64, seed uint32) (rec record, headerOK, payloadOK bool, err error) {
	rec, headerOK, err = r.readHeader(off, seed)
	if err != nil || !headerOK || rec.payloadLen == 0 {
		return rec, headerOK, headerOK, err
	}
	b, err := r.peek(off+recordHead, int64(rec.payloadLen))
	return rec, headerOK, err == nil && rec.payloadOK(b, seed), err
}

func (w *WAL) markGroupCorrupt(gid uint64, err error) {
	if w.damaged[gid] == nil {
		w.damaged[gid] = err
	}
}

// replayRecord does what a record says.
func (w *WAL) replayRecord(rec *record, f *walFile, off int64) {
	if rec.kind == kindBatch {
		return
	}
	g := w.group(rec.gid)
	at := ref{term: rec.term, file: f, off: uint32(off), size: rec.payloadLen}
	switch rec.kind {
	case kindEntry:
		g.extendWithHoles(rec.index)
		g.dropFrom(rec.index)
		if len(g.refs) == 0 {
			g.first = rec.index
		}
		g.refs = append(g.refs, at)
		g.retain(at)
	case kindRewrite:
		// The file that it was carried from may be gone: then this entry is
		// before, or behind, what is known of the log so far.
		g.extendWithHoles(rec.index + 1)
		if rec.index < g.first {
			g.refs = append(make([]ref, g.first-rec.index), g.refs...)
			g.first = rec.index
		}
		old := &g.refs[rec.index-g.first]
		g.release(*old)
		*old = at
		g.retain(at)
	case kindTruncPrefix:
		g.dropTo(rec.index)
	case kindTruncSuffix:
		g.dropFrom(rec.index)
	case kindDrop:
		g.dropFrom(0)
		delete(w.damaged, rec.gid)
		w.rebuilt[rec.gid] = true
	}
}

// extendWithHoles makes the log reach up to before end, with holes. A hole that no later
// record fills or drops is damage.
func (g *GroupLog) extendWithHoles(end uint64) {
	if len(g.refs) == 0 {
		g.first = end
		return
	}
	for g.first+uint64(len(g.refs)) < end {
		g.refs = append(g.refs, ref{})
	}
}

// finishRecovery checks that every group's log is whole, and has it go on from there.
func (w *WAL) finishRecovery() {
	if w.damage != nil {
		w.opts.Log.Error("the Raft log is damaged; only replicas rebuilt after the damage are intact", "err", w.damage)
	}
	for gid, g := range w.groups {
		for i := range g.refs {
			if g.refs[i].file == nil {
				w.markGroupCorrupt(gid, fmt.Errorf("%s: entry %d of group %d is missing: %w", w.dir, g.first+uint64(i), gid, ErrDamaged))
				break
			}
		}
		if len(g.refs) > 0 {
			g.begin, g.next = g.first, g.first+uint64(len(g.refs))
		}
	}
	for gid, err := range w.damaged {
		w.opts.Log.Error("the Raft log of a group is damaged", "group", gid, "err", err)
	}
}
