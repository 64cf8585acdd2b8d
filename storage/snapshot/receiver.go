package snapshot

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"sync"

	"warren/storage/vfs"
)

var (
	errAlreadyReceiving = errors.New("another snapshot is arriving")
	errReceiverClosed   = errors.New("this snapshot is not waited for any more")
)

// MissingFile is a file of an incoming snapshot that is absent or incomplete.
type MissingFile struct {
	File
	Index int   // position in the list of files
	From  int64 // offset at which to resume
}

// Receiver receives a snapshot from a peer. It is not safe for concurrent use.
type Receiver struct {
	store       *Store
	dir         string
	files       []File
	missing     []MissingFile
	reusedFiles int   // files that were already complete
	reusedBytes int64 // bytes already present, including partial files

	partFile      vfs.File // the file being written, or nil
	partIndex     int      // its position in files
	unsyncedBytes int

	reader  *stateReader // set by Offer
	corrupt bool         // the received files must not be reused
}

// offeredSnapshot is a Receiver that waits for Raft to create its snapshot.
type offeredSnapshot struct {
	receiver    *Receiver
	index, term uint64
}

// StartReceive starts receiving a snapshot with the files that a peer lists. It reuses data from earlier
// attempts and from local snapshots. Before anything is written, checkSpace is called with the number of
// bytes needed, and may reject them. Only one Receiver may be open at a time; the caller must close it.
func (s *Store) StartReceive(files []File, checkSpace func(bytes int64) error) (*Receiver, error) {
	if err := validateFiles(files); err != nil {
		return nil, err
	}
	s.mu.Lock()
	busy := s.receiving
	s.receiving = true
	s.mu.Unlock()
	if busy {
		return nil, errAlreadyReceiving
	}
	a := &Receiver{store: s, dir: s.stagingDir(), files: files}
	err := s.fs.MkdirAll(a.dir)
	if err == nil {
		err = s.fs.SyncDir(filepath.Dir(a.dir))
	}
	if err == nil {
		err = a.planTransfer(checkSpace)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("receive a snapshot: %w", err), a.Close(false))
	}
	return a, nil
}

// Missing returns the files that the peer must send, in list order.
func (a *Receiver) Missing() []MissingFile { return a.missing }

// Reused returns the number of files that were already complete, and the bytes present in all files.
func (a *Receiver) Reused() (files int, bytes int64) { return a.reusedFiles, a.reusedBytes }

// partSyncBytes is how much is written between syncs, which bounds the delay for the log's syncs on the same
// disk.
const partSyncBytes = 16 << 20

// WriteAt writes to a missing file. Writes must be sequential from MissingFile.From to the end, and be
// followed by Finish before the next file.
func (a *Receiver) WriteAt(index int, b []byte, off int64) error {
	err := a.openPart(index)
	if err == nil {
		_, err = a.partFile.WriteAt(b, off)
	}
	if a.unsyncedBytes += len(b); err == nil && a.unsyncedBytes >= partSyncBytes {
		a.unsyncedBytes = 0
		if err = a.partFile.SyncData(); err != nil {
			err = errors.Join(err, a.dropPart())
		}
	}
	if err != nil {
		return fmt.Errorf("receive %s: %w", a.files[index].Name, err)
	}
	return nil
}

// dropPart removes the file being written. After a failed sync its content is unknown, and a later sync would
// not report that.
func (a *Receiver) dropPart() error {
	return errors.Join(a.closePart(), a.store.fs.Remove(a.stagedPath(&a.files[a.partIndex])+partSuffix))
}

func (a *Receiver) openPart(index int) error {
	if a.partFile != nil && a.partIndex == index {
		return nil
	}
	if err := a.closePart(); err != nil {
		return err
	}
	name := a.stagedPath(&a.files[index]) + partSuffix
	f, err := a.store.fs.Edit(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = a.store.fs.Create(name)
	}
	if err != nil {
		return err
	}
	a.partFile, a.partIndex = f, index
	return nil
}

func (a *Receiver) closePart() error {
	f := a.partFile
	if a.partFile = nil; f == nil {
		return nil
	}
	return f.Close()
}

// Finish completes a file. Its data is synced before it gets the name from which a snapshot links it, so no
// snapshot is incomplete after a crash. Syncing the name only avoids a second transfer. A file that does not
// match its ID, or cannot be synced, is removed.
func (a *Receiver) Finish(index int) error {
	err := a.openPart(index)
	if err == nil {
		err = a.finishFile(&a.files[index])
	}
	if err != nil {
		return fmt.Errorf("finish %s: %w", a.files[index].Name, err)
	}
	return nil
}

func (a *Receiver) finishFile(f *File) error {
	err := a.store.checkAll(a.partFile, f.Bytes, f.ID)
	if err == nil {
		err = a.partFile.Sync()
	}
	if err != nil {
		return errors.Join(err, a.dropPart())
	}
	if err := a.closePart(); err != nil {
		return err
	}
	if err := a.store.fs.Rename(a.stagedPath(f)+partSuffix, a.completePath(f)); err != nil {
		return err
	}
	return a.store.fs.SyncDir(a.dir)
}

// WriteState stores the state, which must be exactly bytes long. The staged file is not synced, because Raft
// copies it into a snapshot, which is synced.
func (a *Receiver) WriteState(r io.Reader, bytes int64) error {
	f, err := a.store.fs.Create(filepath.Join(a.dir, incomingState))
	if err != nil {
		return fmt.Errorf("receive state: %w", err)
	}
	n, err := copyTo(f, io.LimitReader(r, bytes))
	if err == nil {
		var extra [1]byte
		var k int
		if k, err = io.ReadFull(r, extra[:]); n != bytes || k != 0 {
			err = fmt.Errorf("%w: %d bytes of state, %d were announced", ErrRefused, n+int64(k), bytes)
		} else if err == io.EOF { // not errors.Is: the error of a truncated stream wraps io.EOF
			err = nil
		}
	}
	if err := errors.Join(err, f.Close()); err != nil {
		return fmt.Errorf("receive state: %w", err)
	}
	return nil
}

// Offer returns a reader of the state. When Raft copies it into a snapshot with this index and term, the
// files are linked in too; see Sink.ReadFrom.
func (a *Receiver) Offer(index, term uint64) (io.Reader, error) {
	f, err := a.store.fs.Open(filepath.Join(a.dir, incomingState))
	if err != nil {
		return nil, fmt.Errorf("receive state: %w", err)
	}
	a.reader = &stateReader{file: f}
	a.store.mu.Lock()
	a.store.offeredSnapshot = &offeredSnapshot{a, index, term}
	a.store.mu.Unlock()
	return a.reader, nil
}

// Close ends the transfer. If installed is set, Raft has the snapshot and the received files are removed.
// Otherwise they are kept for the next attempt. Further reads of the state fail.
func (a *Receiver) Close(installed bool) error {
	err := a.closePart()
	if a.reader != nil {
		err = errors.Join(err, a.reader.close())
	}
	a.store.mu.Lock()
	defer a.store.mu.Unlock()
	obsolete := filepath.Join(a.dir, incomingState)
	if installed || a.corrupt {
		obsolete = a.dir
	}
	err = errors.Join(err, a.store.fs.Remove(obsolete))
	a.store.offeredSnapshot, a.store.receiving = nil, false
	return err
}

// stateReader reads the received state until it is closed.
type stateReader struct {
	mu     sync.Mutex // Raft may still be reading when close is called
	file   vfs.File
	closed bool
}

// Read implements io.Reader.
func (r *stateReader) Read(b []byte) (int, error) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if r.closed {
		return 0, errReceiverClosed
	}
	return r.file.Read(b)
}

func (r *stateReader) close() error {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.closed = true
	return r.file.Close()
}

// ReadFrom copies the state of a peer's snapshot, and links in the files received for it. Raft calls ReadFrom
// only to install a peer's snapshot. Local snapshots use Write and Link, so a concurrent local snapshot at
// the same index is not mistaken for the peer's. If the Receiver was closed meanwhile, reading the state
// fails, so a snapshot is never completed without its files.
func (k *Sink) ReadFrom(r io.Reader) (int64, error) {
	k.fromPeer = true
	if err := k.linkOffered(); err != nil {
		return 0, err
	}
	return copyTo(k, r)
}

func (k *Sink) linkOffered() error {
	k.store.mu.Lock()
	o := k.store.offeredSnapshot
	k.store.mu.Unlock()
	if o == nil || o.index != k.meta.Index || o.term != k.meta.Term {
		return nil
	}
	for i := range o.receiver.files {
		f := &o.receiver.files[i]
		if err := k.Link(f.Name, o.receiver.completePath(f), f.Bytes, f.ID); err != nil {
			return err
		}
	}
	return nil
}
