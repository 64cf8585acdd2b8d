package background

import (
	"cmp"
	"slices"
	"sync"
	"time"
)

// span is a range of offsets.
type span struct{ from, to int64 }

func (s span) bytes() int64 { return s.to - s.from }

// unflushedFile is a file that was written recently.
type unflushedFile struct {
	name           string
	kind           Kind
	span           span // covers all data that may only be in the page cache
	firstWrittenAt time.Time
	lastWrittenAt  time.Time
	unflushedSince time.Time     // when span was last empty, or a pass of flushOldData ended
	flushing       chan struct{} // set during a step of flushOldData, and closed at its end
}

// bytesToFlush returns the size of the file's whole steps. The rest is included when it is old, unless it is tiny.
func (f *unflushedFile) bytesToFlush(stepBytes int64) int64 {
	bytes := f.span.bytes()
	if bytes >= stepBytes/restDivisor && time.Since(f.unflushedSince) >= flushAge {
		return bytes
	}
	return bytes - bytes%stepBytes
}

// unflushedFiles tracks the data that waits in the page cache. It goes by names, because a file may be closed and
// reopened between a write and its sync.
type unflushedFiles struct {
	added chan struct{} // cap 1: byName has a new file

	mu     sync.Mutex // never held during I/O
	byName map[string]*unflushedFile
	failed map[string]error // the files for which a step of flushOldData has failed
	kinds  map[Kind]*KindStats
}

func (u *unflushedFiles) init() {
	u.added = make(chan struct{}, 1)
	u.byName = map[string]*unflushedFile{}
	u.failed = map[string]error{}
	u.kinds = map[Kind]*KindStats{}
}

func (u *unflushedFiles) addKind(kind Kind) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.kinds[kind] = cmp.Or(u.kinds[kind], &KindStats{})
}

func (u *unflushedFiles) statsByKind() map[Kind]KindStats {
	u.mu.Lock()
	defer u.mu.Unlock()
	all := make(map[Kind]KindStats, len(u.kinds))
	for kind, stats := range u.kinds {
		all[kind] = *stats
	}
	return all
}

func (u *unflushedFiles) bytesOf(kind Kind) int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return u.kinds[kind].UnflushedBytes
}

func (u *unflushedFiles) noteWritten(name string, kind Kind, written span) {
	now := time.Now()
	u.mu.Lock()
	defer u.mu.Unlock()
	u.kinds[kind].WrittenBytes += written.bytes()

	f := u.byName[name]
	if f == nil {
		f = &unflushedFile{name: name, kind: kind, firstWrittenAt: now}
		u.byName[name] = f
		signal(u.added)
	}

	if f.span.bytes() > 0 {
		written = span{min(f.span.from, written.from), max(f.span.to, written.to)}
	} else {
		f.unflushedSince = now
	}
	u.setSpanLocked(f, written)
	f.lastWrittenAt = now
}

func (u *unflushedFiles) setSpanLocked(f *unflushedFile, s span) {
	u.kinds[f.kind].UnflushedBytes += s.bytes() - f.span.bytes()
	f.span = s
}

// noteFlushed records a flush, if that has covered the beginning of the file's unflushed data.
func (u *unflushedFiles) noteFlushed(name string, flushed span) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if f := u.byName[name]; f != nil {
		u.noteFlushedLocked(f, flushed)
	}
}

func (u *unflushedFiles) noteFlushedLocked(f *unflushedFile, flushed span) {
	if flushed.from <= f.span.from && f.span.from < flushed.to {
		u.setSpanLocked(f, span{min(flushed.to, f.span.to), f.span.to})
	}
}

func (u *unflushedFiles) spanOf(name string) span {
	u.mu.Lock()
	defer u.mu.Unlock()
	if f := u.byName[name]; f != nil {
		return f.span
	}
	return span{}
}

// isWhollyUnflushed reports whether a file has data, of which none was flushed.
func (u *unflushedFiles) isWhollyUnflushed(name string) bool {
	s := u.spanOf(name)
	return s.from == 0 && s.to > 0
}

// nextStep returns the beginning of wanted whose unflushed part has at most stepBytes, and that part.
func (u *unflushedFiles) nextStep(name string, wanted span, stepBytes int64) (step, unflushed span) {
	all := u.spanOf(name)
	first := max(wanted.from, all.from)
	if first >= min(wanted.to, all.to) {
		return wanted, span{}
	}

	end := min(wanted.to, first+stepBytes)
	return span{wanted.from, end}, span{first, end}
}

// forget is called when a name ceases to mean the file that it has meant.
func (u *unflushedFiles) forget(name string) {
	u.mu.Lock()
	defer u.mu.Unlock()
	u.dropLocked(name)
	delete(u.failed, name)
}

func (u *unflushedFiles) dropLocked(name string) {
	if f := u.byName[name]; f != nil {
		u.setSpanLocked(f, span{})
		delete(u.byName, name)
	}
}

// noteRename leaves the file's unflushed data to the kernel. A failure stays under both names, because the descriptors
// that are open have the old one.
func (u *unflushedFiles) noteRename(from, to string) {
	u.forget(to)
	err := u.flushErr(from)

	u.mu.Lock()
	defer u.mu.Unlock()
	if err != nil {
		u.failed[to] = err
	}
}

// flushErr waits for the file's current step of flushOldData, and returns the error of that step or an earlier one.
func (u *unflushedFiles) flushErr(name string) error {
	u.mu.Lock()
	defer u.mu.Unlock()
	if f := u.byName[name]; f != nil && f.flushing != nil {
		done := f.flushing
		u.mu.Unlock()
		<-done
		u.mu.Lock()
	}
	return u.failed[name]
}

// listByAge returns the files that have data to flush, the oldest first. It forgets the others if they have not been
// written for flushAge. remain reports whether any file is left.
func (u *unflushedFiles) listByAge(stepBytes int64) (files []*unflushedFile, remain bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	for _, f := range u.byName {
		switch {
		case f.bytesToFlush(stepBytes) > 0:
			files = append(files, f)
		case time.Since(f.lastWrittenAt) >= flushAge:
			u.dropLocked(f.name)
		}
	}

	slices.SortFunc(files, func(a, b *unflushedFile) int {
		return cmp.Or(a.firstWrittenAt.Compare(b.firstWrittenAt), cmp.Compare(a.name, b.name))
	})
	return files, len(u.byName) > 0
}

func (u *unflushedFiles) bytesToFlush(f *unflushedFile, stepBytes int64) int64 {
	u.mu.Lock()
	defer u.mu.Unlock()
	return f.bytesToFlush(stepBytes)
}

// beginStep returns the next step of flushOldData, unless the file is gone or has less than that to flush. The caller
// must call endStep after it.
func (u *unflushedFiles) beginStep(f *unflushedFile, bytes int64, isLast bool) (step span, ok bool) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if u.byName[f.name] != f || f.span.bytes() < bytes {
		return span{}, false
	}

	if isLast { // what remains is recent
		f.unflushedSince = time.Now()
	}
	f.flushing = make(chan struct{})
	return span{f.span.from, f.span.from + bytes}, true
}

// stepResult is the result of a step of flushOldData.
type stepResult struct {
	isOpened bool
	err      error // of the flush
}

func (u *unflushedFiles) endStep(f *unflushedFile, step span, result stepResult) {
	u.mu.Lock()
	defer u.mu.Unlock()
	close(f.flushing)
	f.flushing = nil

	switch {
	case u.byName[f.name] != f: // it was removed meanwhile
	case !result.isOpened: // it was renamed, its directory is gone, or there is no descriptor
		u.dropLocked(f.name)
	case result.err != nil:
		u.failed[f.name] = result.err
		u.dropLocked(f.name)
	default:
		u.noteFlushedLocked(f, step)
	}
}
