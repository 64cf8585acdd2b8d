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

// Recovery reads all files once, in order. It must distinguish an unacknowledged tail, which a crash may have
// torn, from corruption of acknowledged records:
//
//   - Every write starts with a batch record, and only after all earlier bytes of its file are synced. An
//     invalid record followed anywhere by a valid batch record is therefore corrupt. Otherwise it is the end
//     of the last file.
//   - The first batch record of a file holds the end offset of the previous file. It was written after that
//     file's last acknowledgement, or by a recovery that had found the end. An invalid record before that
//     offset is corrupt, and bytes after it are ignored.
//
// Nothing follows the last write before a crash, so corruption of it looks like a torn write. Close and
// OpenWAL write a batch record, which limits this to a disk that fails between a kill and the next start.
//
// A corrupt payload with a valid header affects one group. A corrupt header may hide records of any group, so
// it affects all. Recovery still resumes at the next batch record, because a group that was dropped after the
// corruption needs no earlier records.

// readAheadBytes is how much recovery reads at once.
const readAheadBytes = 1 << 20

// readAheadReader reads a file sequentially, with read-ahead.
type readAheadReader struct {
	f    vfs.File
	size int64
	buf  []byte
	base int64 // offset of buf
}

// peek returns n bytes at off, or fewer at the end of the file. They are valid until the next call.
func (r *readAheadReader) peek(off int64, n int64) ([]byte, error) {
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

func (r *readAheadReader) readHeader(off int64, seed uint32) (record, bool, error) {
	b, err := r.peek(off, recordHeaderBytes)
	if err != nil {
		return record{}, false, err
	}
	rec, ok := parseRecordHeader(b, seed)
	return rec, ok && rec.diskSize() <= r.size-off, nil
}

// findBatches scans for batch records from off on. It returns the start of the first and the end of the last,
// or 0 if there are none. It runs at every start, mostly over the unused rest of a file.
func (r *readAheadReader) findBatches(off int64, seed uint32) (first, end int64, err error) {
	for off+recordHeaderBytes <= r.size {
		dataOffset, err := r.f.Data(off)
		if err != nil {
			return 0, 0, err
		}
		off += max(0, dataOffset-recordHeaderBytes-off) &^ 7 // a record may begin with zeros
		b, err := r.peek(off, readAheadBytes)
		if err != nil {
			return 0, 0, err
		}
		for ; len(b) >= recordHeaderBytes; b, off = b[8:], off+8 {
			if !looksLikeBatchAt(b, off) {
				continue
			}
			if _, ok := parseRecordHeader(b, seed); ok {
				if end = off + recordHeaderBytes; first == 0 {
					first = off
				}
			}
		}
	}
	return first, end, nil
}

// recoveredFile is a file's state during recovery.
type recoveredFile struct {
	*walFile
	used            bool // it holds or once held records
	firstBatchValid bool
	prevSeq         uint64 // prevSeq and prevEnd are from the first batch record
	prevEnd         int64
	badHeader       bool  // the header is corrupt, so no record can be read
	lossErr         error // why records may be missing in or before this file
}

// recover rebuilds the groups from the files, and returns the next file number. It removes unused and spare
// files.
func (w *WAL) recover() (nextSeq uint64, err error) {
	names, err := w.fs.List(w.dir)
	if err != nil {
		return 0, err
	}
	nextSeq = 1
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
		nextSeq = max(nextSeq, seq+1)
		files = append(files, f)
	}
	slices.SortFunc(files, func(a, b recoveredFile) int { return cmp.Compare(a.seq, b.seq) })
	for _, f := range files {
		if f.used {
			continue
		}
		if i := slices.IndexFunc(files, func(o recoveredFile) bool { return o.firstBatchValid && o.prevSeq == f.seq }); i >= 0 {
			files[i].lossErr = fmt.Errorf("%s: the previous file, %s, is empty: %w", files[i].path, f.path, ErrDamaged)
			continue
		}
		removed = true
		if err := w.fs.Remove(f.path); err != nil {
			return 0, err
		}
	}
	used := slices.DeleteFunc(slices.Clone(files), func(f recoveredFile) bool { return !f.used })
	w.foundNoFiles = len(used) == 0
	if removed {
		if err := w.fs.SyncDir(w.dir); err != nil {
			return 0, err
		}
	}
	if err := w.replay(used); err != nil {
		return 0, err
	}
	w.finishRecovery()
	w.files = w.files[:0] // from here on, closeFiles closes only the used files
	for _, f := range files {
		if f.used {
			w.files = append(w.files, f.walFile)
		} else {
			err = errors.Join(err, f.f.Close())
		}
	}
	return nextSeq, err
}

// openForRecovery opens a file and determines whether it was used.
func (w *WAL) openForRecovery(seq uint64, path string) (recoveredFile, error) {
	f, err := w.fs.Edit(path)
	if err != nil {
		return recoveredFile{}, err
	}
	file := recoveredFile{walFile: &walFile{seq: seq, path: path, f: f}}
	w.files = append(w.files, file.walFile) // so that it is closed on error; recover rebuilds the list
	// A stale cached page would look like the end of the log; see entryRef.read.
	if err := f.DropCache(); err != nil {
		w.opts.Log.Warn("failed to evict a Raft log file from the page cache", "file", path, "err", err)
	}
	f.BypassCache() // in case the file is recycled
	if file.size, err = f.Size(); err != nil {
		return recoveredFile{}, err
	}
	r := &readAheadReader{f: f, size: file.size}
	b, err := r.peek(0, headerBytes)
	if err != nil {
		return recoveredFile{}, fmt.Errorf("%s: %w", path, err)
	}
	headerSeq, seed, ok := readFileHeader(b)
	if !ok || headerSeq != seq {
		// This is not a torn write: a file is renamed into place only after its header is synced.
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
		file.used, file.firstBatchValid, file.prevSeq, file.prevEnd = true, true, rec.gid, int64(rec.term)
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

// markAllCorrupt marks every group as corrupt, until a later record drops it.
func (w *WAL) markAllCorrupt(err error) {
	clear(w.rebuiltGroups)
	if w.walCorruption == nil {
		w.walCorruption = err
	}
}

// replay reads the used files in order.
func (w *WAL) replay(files []recoveredFile) error {
	for i, f := range files {
		f.hasRecords.Store(true)
		if i > 0 && f.firstBatchValid && f.prevSeq != files[i-1].seq {
			w.markAllCorrupt(fmt.Errorf("%s: the previous file, number %x, is missing: %w", f.path, f.prevSeq, ErrDamaged))
		}
		if f.lossErr != nil {
			w.markAllCorrupt(f.lossErr)
		}
		isLast := i == len(files)-1
		end := int64(-1)
		if !isLast && files[i+1].firstBatchValid && files[i+1].prevSeq == f.seq {
			end = files[i+1].prevEnd
		}
		lastWriteOff := end
		if f.badHeader {
			end = f.size // so that the next start also detects the corruption
			lastWriteOff = end
		} else {
			var err error
			if lastWriteOff, end, err = w.replayFile(f.walFile, end); err != nil {
				return fmt.Errorf("%s: %w", f.path, err)
			}
		}
		if isLast {
			if err := f.persistLastWrite(lastWriteOff, end); err != nil {
				return fmt.Errorf("%s: %w", f.path, err)
			}
			w.prevSeq, w.prevEnd = f.seq, end
		}
	}
	return nil
}

// persistLastWrite makes the newest write of the last file durable. A killed process may not have synced it,
// yet its entries will be acknowledged. All earlier writes were synced before it began.
//
// A sync alone is not enough. If the previous process died of a failed sync, the kernel considers the
// unwritten pages clean: they are readable, but no sync writes them. They are therefore rewritten in place
// with the same bytes, so a crash meanwhile does no additional harm.
func (f *recoveredFile) persistLastWrite(from, end int64) error {
	r := &readAheadReader{f: f.f, size: f.size}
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

// replayFile applies a file's records up to end, or up to the detected end if end is negative. It returns the
// offset of the newest write, and the end.
func (w *WAL) replayFile(f *walFile, end int64) (lastWriteOff, _ int64, err error) {
	r := &readAheadReader{f: f.f, size: f.size}
	off := int64(headerBytes)
	lastWriteOff = off
	nextBatchOff, syncedEnd := int64(-1), int64(0) // start of the next batch record and end of the last; set by the first scan
	for end < 0 || off < end {
		rec, headerOK, payloadOK, err := r.readRecord(off, f.seed)
		if err != nil {
			return 0, 0, err
		}
		if !payloadOK {
			if nextBatchOff != 0 && nextBatchOff <= off {
				if nextBatchOff, syncedEnd, err = r.findBatches(off+8, f.seed); err != nil {
					return 0, 0, err
				}
			}
			switch {
			case end < 0 && nextBatchOff == 0 && off >= syncedEnd:
				return lastWriteOff, off, nil // the end of the log, possibly torn
			case !headerOK:
				w.markAllCorrupt(fmt.Errorf("%s at %d: %w", f.path, off, ErrDamaged))
				if nextBatchOff == 0 || end >= 0 && nextBatchOff >= end {
					return lastWriteOff, max(end, off), nil
				}
				off = nextBatchOff
				continue
			}
			w.markGroupCorrupt(rec.gid, fmt.Errorf("%s at %d: %w", f.path, off, ErrDamaged))
		}
		if rec.kind == kindBatch {
			lastWriteOff = off
		}
		w.replayRecord(&rec, f, off)
		off += rec.diskSize()
	}
	if off != end {
		w.markAllCorrupt(fmt.Errorf("%s at %d: the last record extends past the end of the file at %d: %w", f.path, off, end, ErrDamaged))
	}
	return lastWriteOff, end, nil
}

// readRecord reads and verifies the record at off. payloadOK implies headerOK.
func (r *readAheadReader) readRecord(off int64, seed uint32) (rec record, headerOK, payloadOK bool, err error) {
	rec, headerOK, err = r.readHeader(off, seed)
	if err != nil || !headerOK || rec.payloadLen == 0 {
		return rec, headerOK, headerOK, err
	}
	b, err := r.peek(off+recordHeaderBytes, int64(rec.payloadLen))
	return rec, headerOK, err == nil && rec.payloadOK(b, seed), err
}

func (w *WAL) markGroupCorrupt(gid uint64, err error) {
	if w.groupCorruption[gid] == nil {
		w.groupCorruption[gid] = err
	}
}

func (w *WAL) replayRecord(rec *record, f *walFile, off int64) {
	if rec.kind == kindBatch {
		return
	}
	g := w.groupLocked(rec.gid)
	ref := entryRef{term: rec.term, file: f, off: uint32(off), size: rec.payloadLen}
	switch rec.kind {
	case kindEntry:
		g.extendWithHoles(rec.index)
		g.dropFrom(rec.index)
		if len(g.refs) == 0 {
			g.first = rec.index
		}
		g.refs = append(g.refs, ref)
		g.addLiveBytes(ref)
	case kindRewrite:
		// The original file may have been deleted, so this entry may lie before or after the known part of
		// the log.
		g.extendWithHoles(rec.index + 1)
		if rec.index < g.first {
			g.refs = append(make([]entryRef, g.first-rec.index), g.refs...)
			g.first = rec.index
		}
		old := &g.refs[rec.index-g.first]
		g.subLiveBytes(*old)
		*old = ref
		g.addLiveBytes(ref)
	case kindTruncPrefix:
		g.dropTo(rec.index)
	case kindTruncSuffix:
		g.dropFrom(rec.index)
	case kindDrop:
		g.dropFrom(0)
		delete(w.groupCorruption, rec.gid)
		w.rebuiltGroups[rec.gid] = true
	}
}

// extendWithHoles extends the log up to, but excluding, end. A hole that no later record fills or deletes is
// corruption.
func (g *GroupLog) extendWithHoles(end uint64) {
	if len(g.refs) == 0 {
		g.first = end
		return
	}
	for g.first+uint64(len(g.refs)) < end {
		g.refs = append(g.refs, entryRef{})
	}
}

// finishRecovery checks each group's log for holes, and initializes its write state.
func (w *WAL) finishRecovery() {
	if w.walCorruption != nil {
		w.opts.Log.Error("the Raft log is damaged; only replicas rebuilt after the damage are intact", "err", w.walCorruption)
	}
	for gid, g := range w.groups {
		for i := range g.refs {
			if g.refs[i].file == nil {
				w.markGroupCorrupt(gid, fmt.Errorf("%s: entry %d of group %d is missing: %w", w.dir, g.first+uint64(i), gid, ErrDamaged))
				break
			}
		}
		if len(g.refs) > 0 {
			g.firstIndex, g.nextIndex = g.first, g.first+uint64(len(g.refs))
		}
	}
	for gid, err := range w.groupCorruption {
		w.opts.Log.Error("the Raft log of a group is damaged", "group", gid, "err", err)
	}
}
