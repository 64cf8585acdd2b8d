package segment

import (
	"crypto/rand"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"

	"warren/storage/vfs"
)

const (
	// fileBytes is the size at which a file is full.
	fileBytes = 128 << 20
	// fileHeaderBytes is the size of a file's header: magic, u32 version, u64 number in its folder, a random 16-byte
	// id, zeros, and a CRC-32C in the last four bytes.
	fileHeaderBytes = 64
	fileMagic       = "WRNSEG1\n"
	fileVersion     = 2
	fileIDOffset    = 20
	fileIDBytes     = 16
	fileSuffix      = ".seg"
	// snapshotFileBytes is the size at which the file that snapshots append to is retired. Most of such a
	// file may be obsolete copies of tail chunks, because each snapshot writes the tail chunks again.
	snapshotFileBytes = 32 << 20
)

// file is a segment file: an append-only sequence of extents. Bytes below size never change, so a snapshot
// can link the file while it grows. The Pager removes it when its last reference is released; snapshots keep
// it under their own links.
type file struct {
	folder *Folder
	name   string
	id     string // from the header, in hexadecimal
	f      vfs.File
	size   atomic.Int64 // end of the last complete extent
	refs   atomic.Int32 // from live extents, views and the writer

	isCurrent   atomic.Bool // it is a writer's current file
	frozen      atomic.Bool // no further extent may be started
	syncedBytes atomic.Int64
	// syncFailed means that the file's durability is unknown. It can be read, but no snapshot may rely on it.
	syncFailed atomic.Bool
	// syncMu serializes the calls that can report a writeback error. The kernel reports it only once, so a
	// sync must see whether another call received it.
	syncMu sync.Mutex
}

var errSyncFailed = errors.New("some writes to the file did not reach the disk")

func (f *file) ref() { f.refs.Add(1) }

func (f *file) unref() {
	if f.refs.Add(-1) == 0 {
		f.folder.pager.discardFile(f)
	}
}

func (f *file) path() string { return filepath.Join(f.folder.dir, f.name) }

// syncUpTo makes the first bytes of the file durable.
func (f *file) syncUpTo(bytes int64) error {
	if f.syncedBytes.Load() >= bytes {
		return nil
	}
	err := f.flushUnsynced()
	f.syncMu.Lock()
	defer f.syncMu.Unlock()
	size := f.size.Load()
	if err == nil {
		err = f.f.SyncData()
	}
	if err == nil && f.syncFailed.Load() {
		err = errSyncFailed
	}
	if err != nil {
		f.syncFailed.Store(true)
		return fmt.Errorf("sync segment %s: %w", f.name, err)
	}
	f.syncedBytes.Store(size)
	return nil
}

// flushUnsynced flushes all unsynced data, including a partly written extent, because the sync covers the whole
// file. It terminates because the file's size is bounded.
func (f *file) flushUnsynced() error {
	for done := f.syncedBytes.Load(); ; {
		end, err := f.f.Size()
		if err != nil || end <= done {
			return err
		}
		if err := vfs.WriteOut(f.f, done, end); err != nil {
			return err
		}
		done = end
	}
}

// Folder is the directory to which a group's messages are paged out. Its contents need not survive the
// process: a snapshot links the files that it needs into its own directory, Restore links them back, and the
// log has the rest.
type Folder struct {
	pager          *Pager
	dir            string
	runID          string // random part of file names, unique among Folders of the same directory
	lastFileNumber atomic.Uint64
	pageWriter     writer       // owned by the Pager's writer goroutine
	backlogBytes   atomic.Int64 // its part of Pager.backlogBytes

	// Guarded by pager.mu.
	files          []*file
	snapshotWriter *writer // nil while borrowed
	waitsCanceled  bool    // see CancelWaits
	closed         bool
}

// Folder creates or empties dir, and returns it as a Folder.
func (p *Pager) Folder(dir string) (*Folder, error) {
	if err := p.fs.MkdirAll(dir); err != nil {
		return nil, fmt.Errorf("open segments: %w", err)
	}
	names, err := p.fs.List(dir)
	if err != nil {
		return nil, fmt.Errorf("open segments: %w", err)
	}
	for _, name := range names {
		if err := p.fs.Remove(filepath.Join(dir, name)); err != nil {
			return nil, fmt.Errorf("remove an old segment: %w", err)
		}
	}
	return p.newFolder(dir), nil
}

func (p *Pager) newFolder(dir string) *Folder {
	f := &Folder{pager: p, dir: dir, runID: strings.ToLower(rand.Text()[:8])}
	f.pageWriter.folder = f
	return f
}

// CancelWaits makes all current and future calls of WaitForPageOut on this folder return, because its group
// is about to close.
func (f *Folder) CancelWaits() {
	f.pager.mu.Lock()
	f.waitsCanceled = true
	f.pager.changed.Broadcast()
	f.pager.mu.Unlock()
}

// Close ends writing to the folder, whose stores must be closed. Each file stays readable until its last
// reference is released, even if a new Folder has emptied the directory: the file names of two Folders never
// collide.
func (f *Folder) Close() {
	p := f.pager
	p.mu.Lock()
	w := f.snapshotWriter
	f.snapshotWriter, f.waitsCanceled, f.closed = nil, true, true
	p.closedFolders = append(p.closedFolders, f)
	p.changed.Broadcast()
	p.mu.Unlock()
	if w != nil {
		w.retire()
	}
	p.wake()
}

func (f *Folder) isClosed() bool {
	f.pager.mu.Lock()
	defer f.pager.mu.Unlock()
	return f.closed
}

// newName returns an unused file name and its number.
func (f *Folder) newName() (name string, number uint64) {
	number = f.lastFileNumber.Add(1)
	return fmt.Sprintf("%016x-%s%s", number, f.runID, fileSuffix), number
}

// addFile registers a file, with one reference for the caller.
func (f *Folder) addFile(x *file) {
	x.ref()
	f.pager.mu.Lock()
	f.files = append(f.files, x)
	f.pager.mu.Unlock()
}

// Bytes returns the total size of the files that are at least partly in use.
func (f *Folder) Bytes() (n int64) {
	for _, x := range f.listFiles() {
		n += x.size.Load()
	}
	return n
}

// StartNewFiles keeps later messages out of the present files, which can then be removed without them. Small
// files continue, so frequent calls do not create many.
func (f *Folder) StartNewFiles() {
	const chunksMin = 16
	for _, x := range f.listFiles() {
		if x.size.Load() >= chunksMin*f.pager.chunkBytes {
			x.frozen.Store(true)
		}
	}
}

func (f *Folder) listFiles() []*file {
	f.pager.mu.Lock()
	defer f.pager.mu.Unlock()
	return slices.Clone(f.files)
}

// borrowSnapshotWriter returns a writer for a snapshot. It is separate from the Pager's, so that neither
// waits for the other's I/O.
func (f *Folder) borrowSnapshotWriter() *writer {
	if w := f.takeSnapshotWriter(); w != nil {
		return w
	}
	return &writer{folder: f}
}

// takeSnapshotWriter returns the idle snapshot writer, or nil if there is none.
func (f *Folder) takeSnapshotWriter() *writer {
	f.pager.mu.Lock()
	defer f.pager.mu.Unlock()
	w := f.snapshotWriter
	f.snapshotWriter = nil
	return w
}

func (f *Folder) returnSnapshotWriter(w *writer) {
	w.buf = nil // every group has such a writer, and rarely uses it
	if w.current != nil && w.current.size.Load() >= snapshotFileBytes {
		w.retire()
	}
	f.pager.mu.Lock()
	surplus := w
	if f.snapshotWriter == nil && !f.closed {
		f.snapshotWriter, surplus = w, nil
	}
	f.pager.mu.Unlock()
	if surplus != nil {
		surplus.retire()
	}
}

// writer appends extents to the files of a folder. It is used by one goroutine at a time.
type writer struct {
	folder  *Folder
	current *file // nil before the first write and after an error
	buf     []byte
}

// write writes c as an extent, and stores its location and a file reference in c. After an error the file is
// retired, because the state of its end is unknown.
func (w *writer) write(q uint64, c *chunkView) error {
	err := w.ensureFile()
	if err == nil {
		err = w.append(q, c)
	}
	if err != nil {
		w.retire()
		return fmt.Errorf("page out: %w", err)
	}
	return nil
}

func (w *writer) append(q uint64, c *chunkView) error {
	b, bodyBytes := c.appendIndex(w.buf[:0], q, w.folder.pager.indexOpts.Weigh)
	size := alignExtent(int64(len(b)) + bodyBytes)
	start := w.current.size.Load()
	off := start
	flush := func(b []byte) error {
		_, err := w.current.f.WriteAt(b, off)
		off += int64(len(b))
		return err
	}
	for slot := c.deadPrefix; slot < c.slots; slot++ {
		if c.isDead(slot) {
			continue
		}
		body := c.recs[slot].record(c.blocks).Body
		if len(b) > 0 && len(b)+len(body) > ioBytesMax {
			if err := flush(b); err != nil {
				return err
			}
			b = b[:0]
		}
		for len(body) > ioBytesMax { // write directly, without a copy
			if err := flush(body[:ioBytesMax]); err != nil {
				return err
			}
			body = body[ioBytesMax:]
		}
		b = append(b, body...)
	}
	b = append(b, make([]byte, start+size-off-int64(len(b)))...)
	if err := flush(b); err != nil {
		return err
	}
	if w.buf = b[:0]; cap(b) > 2*ioBytesMax {
		w.buf = nil
	}
	w.current.size.Store(start + size)
	w.folder.pager.countDiskBytes(size)
	w.current.ref()
	c.file, c.extentAt, c.size, c.storedCount = w.current, uint32(start/extentAlign), uint32(size), c.liveCount
	return nil
}

// ensureFile starts a new file unless the current one can take another extent.
func (w *writer) ensureFile() error {
	p := w.folder.pager
	if w.current != nil && w.current.size.Load() < p.fileBytes && !w.current.syncFailed.Load() && !w.current.frozen.Load() {
		return nil
	}
	w.retire()
	if w.folder.isClosed() {
		return errors.New("the folder is closed")
	}
	if p.scratch != nil {
		if err := p.fs.MkdirAll(w.folder.dir); err != nil {
			return err
		}
	}

	name, number := w.folder.newName()
	x := &file{folder: w.folder, name: name}
	out, err := p.fs.Create(x.path())
	if err != nil {
		return err
	}
	var id [fileIDBytes]byte
	rand.Read(id[:]) // never fails
	if _, err := out.WriteAt(appendFileHeader(nil, number, id), 0); err != nil {
		return errors.Join(err, out.Close(), p.fs.Remove(x.path()))
	}
	x.id, x.f = hex.EncodeToString(id[:]), out
	x.size.Store(fileHeaderBytes)
	p.countDiskBytes(fileHeaderBytes)
	x.isCurrent.Store(true)
	w.folder.addFile(x)
	w.current = x
	return nil
}

// retire ends writing to the current file.
func (w *writer) retire() {
	if w.current != nil {
		w.current.isCurrent.Store(false)
		w.current.unref()
		w.current = nil
	}
}

// retireIfEmpty retires the current file if the writer has the only reference. That cannot race: only the
// writer can add a reference to a file without live extents.
func (w *writer) retireIfEmpty() {
	if w.current != nil && w.current.refs.Load() == 1 {
		w.retire()
	}
}

func appendFileHeader(dst []byte, number uint64, id [fileIDBytes]byte) []byte {
	start := len(dst)
	dst = append(dst, make([]byte, fileHeaderBytes)...)
	head := dst[start:]
	copy(head, fileMagic)
	binary.LittleEndian.PutUint32(head[len(fileMagic):], fileVersion)
	binary.LittleEndian.PutUint64(head[len(fileMagic)+4:], number)
	copy(head[fileIDOffset:], id[:])
	binary.LittleEndian.PutUint32(head[fileHeaderBytes-4:], crc32.Checksum(head[:fileHeaderBytes-4], castagnoli))
	return dst
}

func checkFileHeader(head []byte, id string) error {
	switch {
	case string(head[:len(fileMagic)]) != fileMagic || binary.LittleEndian.Uint32(head[len(fileMagic):]) != fileVersion ||
		binary.LittleEndian.Uint32(head[fileHeaderBytes-4:]) != crc32.Checksum(head[:fileHeaderBytes-4], castagnoli):
		return fmt.Errorf("%w: no head of a segment", ErrDamaged)
	case hex.EncodeToString(head[fileIDOffset:fileIDOffset+fileIDBytes]) != id:
		return fmt.Errorf("%w: the head of another segment", ErrDamaged)
	}
	return nil
}

func alignExtent(n int64) int64 { return (n + extentAlign - 1) &^ (extentAlign - 1) }
