package snapshot

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math"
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
	flushedTo     int64 // in partFile; the maximum before its first write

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
	rcv := &Receiver{store: s, dir: s.stagingDir(), files: files}
	err := s.fs.MkdirAll(rcv.dir)
	if err == nil {
		err = s.fs.SyncDir(filepath.Dir(rcv.dir))
	}
	if err == nil {
		err = rcv.planTransfer(checkSpace)
	}
	if err != nil {
		return nil, errors.Join(fmt.Errorf("receive a snapshot: %w", err), rcv.Close(false))
	}
	return rcv, nil
}

// Missing returns the files that the peer must send, in list order.
func (rcv *Receiver) Missing() []MissingFile { return rcv.missing }

// Reused returns the number of files that were already complete, and the bytes present in all files.
func (rcv *Receiver) Reused() (files int, bytes int64) { return rcv.reusedFiles, rcv.reusedBytes }

// partSyncBytes is how much is written between syncs, for the systems that cannot flush a file without one.
const partSyncBytes = 16 << 20

// WriteAt writes to a missing file. Writes must be sequential from MissingFile.From to the end, and be
// followed by Finish before the next file.
func (rcv *Receiver) WriteAt(index int, b []byte, off int64) error {
	err := rcv.openPart(index)
	if err == nil {
		_, err = rcv.partFile.WriteAt(b, off)
	}
	if err == nil {
		if err = rcv.flushPart(off, len(b)); err != nil {
			err = errors.Join(err, rcv.dropPart())
		}
	}
	if err != nil {
		return fmt.Errorf("receive %s: %w", rcv.files[index].Name, err)
	}
	return nil
}

// flushPart follows a write. It flushes the data as it arrives, so that no sync has much to write.
func (rcv *Receiver) flushPart(off int64, bytes int) error {
	end := off + int64(bytes)
	if rcv.unsyncedBytes += bytes; rcv.unsyncedBytes >= partSyncBytes {
		rcv.unsyncedBytes, rcv.flushedTo = 0, end
		return rcv.partFile.SyncData()
	}

	rcv.flushedTo = min(rcv.flushedTo, off)
	if end-rcv.flushedTo < vfs.StepBytes {
		return nil
	}

	from := rcv.flushedTo
	rcv.flushedTo = end
	return vfs.WriteOut(rcv.partFile, from, end)
}

// dropPart removes the file being written. After a failed sync its content is unknown, and a later sync would
// not report that.
func (rcv *Receiver) dropPart() error {
	return errors.Join(rcv.closePart(), rcv.store.fs.Remove(rcv.stagedPath(&rcv.files[rcv.partIndex])+partSuffix))
}

func (rcv *Receiver) openPart(index int) error {
	if rcv.partFile != nil && rcv.partIndex == index {
		return nil
	}
	if err := rcv.closePart(); err != nil {
		return err
	}
	name := rcv.stagedPath(&rcv.files[index]) + partSuffix
	f, err := rcv.store.incomingFS.Edit(name)
	if errors.Is(err, fs.ErrNotExist) {
		f, err = rcv.store.incomingFS.Create(name)
	}
	if err != nil {
		return err
	}
	rcv.partFile, rcv.partIndex, rcv.flushedTo = f, index, math.MaxInt64
	return nil
}

func (rcv *Receiver) closePart() error {
	f := rcv.partFile
	if rcv.partFile = nil; f == nil {
		return nil
	}
	return f.Close()
}

// Finish completes a file. Its data is synced before it gets the name from which a snapshot links it, so no
// snapshot is incomplete after a crash. Syncing the name only avoids a second transfer. A file that does not
// match its ID, or cannot be synced, is removed.
func (rcv *Receiver) Finish(index int) error {
	err := rcv.openPart(index)
	if err == nil {
		err = rcv.finishFile(&rcv.files[index])
	}
	if err != nil {
		return fmt.Errorf("finish %s: %w", rcv.files[index].Name, err)
	}
	return nil
}

func (rcv *Receiver) finishFile(f *File) error {
	err := rcv.store.checkAll(rcv.partFile, f.Bytes, f.ID)
	if err == nil {
		err = rcv.partFile.Sync()
	}
	if err != nil {
		return errors.Join(err, rcv.dropPart())
	}
	if err := rcv.closePart(); err != nil {
		return err
	}
	if err := rcv.store.fs.Rename(rcv.stagedPath(f)+partSuffix, rcv.completePath(f)); err != nil {
		return err
	}
	return rcv.store.fs.SyncDir(rcv.dir)
}

// WriteState stores the state, which must be exactly bytes long. The staged file is not synced, because Raft
// copies it into a snapshot, which is synced.
func (rcv *Receiver) WriteState(r io.Reader, bytes int64) error {
	f, err := rcv.store.fs.Create(filepath.Join(rcv.dir, incomingState))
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
func (rcv *Receiver) Offer(index, term uint64) (io.Reader, error) {
	f, err := rcv.store.fs.Open(filepath.Join(rcv.dir, incomingState))
	if err != nil {
		return nil, fmt.Errorf("receive state: %w", err)
	}
	rcv.reader = &stateReader{file: f}
	rcv.store.mu.Lock()
	rcv.store.offeredSnapshot = &offeredSnapshot{rcv, index, term}
	rcv.store.mu.Unlock()
	return rcv.reader, nil
}

// Close ends the transfer. If installed is set, Raft has the snapshot and the received files are removed.
// Otherwise they are kept for the next attempt. Further reads of the state fail.
func (rcv *Receiver) Close(installed bool) error {
	err := rcv.closePart()
	if rcv.reader != nil {
		err = errors.Join(err, rcv.reader.close())
	}
	rcv.store.mu.Lock()
	defer rcv.store.mu.Unlock()
	obsolete := filepath.Join(rcv.dir, incomingState)
	if installed || rcv.corrupt {
		obsolete = rcv.dir
	}
	err = errors.Join(err, rcv.store.fs.Remove(obsolete))
	rcv.store.offeredSnapshot, rcv.store.receiving = nil, false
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
func (s *Sink) ReadFrom(r io.Reader) (int64, error) {
	s.fromPeer = true
	if err := s.linkOffered(); err != nil {
		return 0, err
	}
	if err := s.reopenAsIncoming(); err != nil {
		return 0, err
	}
	return copyTo(s, r)
}

// reopenAsIncoming makes an empty sink write the state like the other files of a transfer.
func (s *Sink) reopenAsIncoming() error {
	if s.closed || s.meta.Size > 0 {
		return nil
	}

	f, err := s.store.incomingFS.Create(filepath.Join(s.tmpDir, stateFile))
	if err != nil {
		s.writeErr = errors.Join(s.writeErr, fmt.Errorf("write snapshot: %w", err))
		return s.writeErr
	}

	_ = s.file.Close() // nothing was written through it
	s.file, s.out = f, vfs.FlushingWriter{File: f}
	return nil
}

func (s *Sink) linkOffered() error {
	s.store.mu.Lock()
	o := s.store.offeredSnapshot
	s.store.mu.Unlock()
	if o == nil || o.index != s.meta.Index || o.term != s.meta.Term {
		return nil
	}
	for i := range o.receiver.files {
		f := &o.receiver.files[i]
		if err := s.Link(f.Name, o.receiver.completePath(f), f.Bytes, f.ID); err != nil {
			return err
		}
	}
	return nil
}
