package snapshot

import (
	"crypto/sha256"
	"encoding/hex"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"path/filepath"
	"strconv"
	"strings"

	"warren/storage/vfs"
)

// Snapshots from peers are staged next to the snapshot directory:
//
//	<dir>/../incoming/<hash of the ID>-<bytes>  a file whose first bytes are synced
//	                 /<hash of the ID>.part     a partial file
//	                 /state                     the state, not synced
//
// A file is complete once it has been synced and renamed from ".part". Its name holds its length, because its
// size is unreliable: once a snapshot links the file, a stream's replica appends to it without a sync. It is
// linked into the snapshot under the sender's name, and removed from here once Raft has that snapshot or a
// later one. Complete files survive a restart. Partial files do not, because a crash leaves them in an
// unknown state. Files that a later incoming snapshot does not list are removed.
const (
	incomingDir   = "incoming"
	partSuffix    = ".part"
	incomingState = "state"
	// fileBytesMax limits the file size that a peer may announce.
	fileBytesMax = 1 << 40
	// copyBytes is the size of the copy buffer.
	copyBytes = 128 << 10
)

// ErrRefused means that a peer sent an invalid snapshot.
var ErrRefused = errors.New("invalid snapshot from a peer")

// FileCheck verifies that f is the file with this id, and has at least bytes bytes. Unlike this package, it
// knows the file format.
type FileCheck func(f io.ReaderAt, bytes int64, id string) error

// CheckFiles sets the check that files must pass before they are linked into an incoming snapshot. It must be
// called before any transfer.
func (s *Store) CheckFiles(check FileCheck) { s.check = check }

// ReceiveThrough sets the view of the store's file system through which a peer's files are written. It must be called
// before any transfer.
func (s *Store) ReceiveThrough(fs vfs.FS) { s.incomingFS = fs }

// validateFiles validates a list of files from a peer.
func validateFiles(files []File) error {
	names, ids := map[string]bool{}, map[string]bool{}
	for i := range files {
		f := &files[i]
		switch {
		case !f.valid() || !isSegmentName(f.Name):
			return fmt.Errorf("%w: file %.120q of %d bytes, identity %.120q", ErrRefused, f.Name, f.Bytes, f.ID)
		case f.Bytes > fileBytesMax:
			return fmt.Errorf("%w: file %s of %d bytes", ErrRefused, f.Name, f.Bytes)
		case names[f.Name] || ids[f.ID]:
			return fmt.Errorf("%w: duplicate file %s", ErrRefused, f.Name)
		}
		names[f.Name], ids[f.ID] = true, true
	}
	return nil
}

// isSegmentName reports whether name is a valid name for a segment file.
func isSegmentName(name string) bool {
	base, ok := strings.CutSuffix(name, ".seg")
	return ok && base != "" && strings.Trim(base, "0123456789abcdefghijklmnopqrstuvwxyz-") == ""
}

// Clear removes the snapshots in dir, and the staged files, which may be links to the same corrupt data. No
// Store may be open on dir.
func Clear(files vfs.FS, dir string) error {
	parent := filepath.Dir(dir)
	return errors.Join(files.Remove(dir), files.Remove(filepath.Join(parent, incomingDir)), files.SyncDir(parent))
}

func (s *Store) stagingDir() string { return filepath.Join(filepath.Dir(s.dir), incomingDir) }

// cleanIncoming removes the staged files that are invalid after a restart.
func (s *Store) cleanIncoming() error {
	names, err := s.fs.List(s.stagingDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	for _, name := range names {
		if name == incomingState || strings.HasSuffix(name, partSuffix) {
			err = errors.Join(err, s.fs.Remove(filepath.Join(s.stagingDir(), name)))
		}
	}
	return err
}

// dropIncoming removes the staged files of superseded transfers. It does nothing during a transfer.
func (s *Store) dropIncoming() error {
	s.mu.Lock()
	defer s.mu.Unlock()
	if _, err := s.fs.List(s.stagingDir()); s.receiving || errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	return s.fs.Remove(s.stagingDir())
}

// stagedPath returns the base path of a staged file. It uses a hash, because a peer's input is unsafe in a
// path, and hashes only the ID, so that a longer file with the same ID can resume from this one.
func (rcv *Receiver) stagedPath(f *File) string {
	sum := sha256.Sum256([]byte(f.ID))
	return filepath.Join(rcv.dir, hex.EncodeToString(sum[:16]))
}

// completePath returns the path of a completely received file.
func (rcv *Receiver) completePath(f *File) string {
	return rcv.stagedPath(f) + "-" + strconv.FormatInt(f.Bytes, 10)
}

// pruneStaged removes the staged files that are not needed, and returns the complete ones by stagedPath.
func (rcv *Receiver) pruneStaged() (map[string]localFile, error) {
	wanted, complete := map[string]bool{}, map[string]localFile{}
	for i := range rcv.files {
		wanted[rcv.stagedPath(&rcv.files[i])] = true
	}
	names, err := rcv.store.fs.List(rcv.dir)
	for _, name := range names {
		hash, length, _ := strings.Cut(strings.TrimSuffix(name, partSuffix), "-")
		base, path := filepath.Join(rcv.dir, hash), filepath.Join(rcv.dir, name)
		bytes, _ := strconv.ParseInt(length, 10, 64)
		switch {
		case wanted[base] && path == base+partSuffix:
		case wanted[base] && bytes > 0 && complete[base].bytes == 0:
			complete[base] = localFile{path, bytes}
		default:
			err = errors.Join(err, rcv.store.fs.Remove(path))
		}
	}
	return complete, err
}

// planTransfer determines which data is present, and removes unneeded files. It writes no data until
// checkSpace has accepted the total.
func (rcv *Receiver) planTransfer(checkSpace func(bytes int64) error) error {
	complete, err := rcv.pruneStaged()
	if err != nil {
		return err
	}
	local := rcv.store.linkedByID()
	localByIndex := make([]localData, len(rcv.files))
	neededBytes := int64(0)
	for i := range rcv.files {
		data, err := rcv.findLocalData(i, complete[rcv.stagedPath(&rcv.files[i])], local[rcv.files[i].ID])
		if err != nil {
			return err
		}
		localByIndex[i] = data
		neededBytes += data.neededBytes
	}
	if err := checkSpace(neededBytes); err != nil {
		return err
	}
	for i := range rcv.files {
		if err := rcv.prepareFile(i, localByIndex[i]); err != nil {
			return err
		}
	}
	return nil
}

// localData describes how much of an incoming file is present.
type localData struct {
	complete    bool      // the whole file is staged
	partBytes   int64     // size of the partial file
	prefixFile  localFile // the longest complete file with the same ID
	stalePath   string    // a shorter staged file, to be removed
	neededBytes int64     // bytes still to be written
}

// localFile is a local file, with the length that is valid for its ID.
type localFile struct {
	path  string
	bytes int64
}

// linkedByID returns the longest file of each ID in the local snapshots. Searching the snapshots is
// sufficient. A peer can list only files that have been part of a snapshot, and if this node still needs such
// a file, its later snapshots link it too.
func (s *Store) linkedByID() map[string]localFile {
	out := map[string]localFile{}
	metas, err := s.List()
	if err != nil {
		s.log.Warn("failed to list the files of local snapshots", "err", err)
		return out
	}
	for _, m := range metas {
		files, err := s.Files(m.ID)
		if err != nil { // it was removed meanwhile
			continue
		}
		for _, f := range files {
			if f.Bytes > out[f.ID].bytes {
				out[f.ID] = localFile{filepath.Join(s.dir, m.ID, f.Name), f.Bytes}
			}
		}
	}
	return out
}

// findLocalData determines how much of file i is present. It links any complete copy in a local snapshot.
func (rcv *Receiver) findLocalData(i int, staged, linked localFile) (data localData, err error) {
	f, base := &rcv.files[i], rcv.stagedPath(&rcv.files[i])
	if staged.bytes > f.Bytes {
		return localData{complete: true}, rcv.store.fs.Rename(staged.path, rcv.completePath(f))
	} else if staged.bytes == f.Bytes {
		return localData{complete: true}, nil
	}
	if err := rcv.checkLocalFile(linked, f); err != nil {
		rcv.store.log.Warn("cannot reuse a local file for an incoming snapshot", "file", linked.path, "err", err)
		linked = localFile{}
	}
	if linked.bytes >= f.Bytes {
		if err := rcv.store.fs.Link(linked.path, rcv.completePath(f)); !errors.Is(err, fs.ErrNotExist) {
			return localData{complete: true, stalePath: staged.path}, err
		}
		linked = localFile{} // the snapshot was removed meanwhile
	}
	data.prefixFile, data.stalePath = linked, staged.path
	if staged.bytes > data.prefixFile.bytes { // staged for an earlier snapshot, when the file was shorter
		data.prefixFile = staged
	}
	data.partBytes, err = rcv.fileSize(base + partSuffix)
	data.neededBytes = max(0, f.Bytes-data.partBytes) // also correct if a copy replaces the partial file
	return data, err
}

// checkLocalFile checks a file of a local snapshot, if there is one. A file that is to be extended is checked
// in full, because corruption in it would make every download fail.
func (rcv *Receiver) checkLocalFile(local localFile, f *File) error {
	check := rcv.store.check
	if local.bytes < f.Bytes {
		check = rcv.store.checkAll
	}
	if check == nil || local.bytes == 0 {
		return nil
	}
	in, err := rcv.store.fs.Open(local.path)
	if err != nil {
		return err
	}
	return errors.Join(check(in, local.bytes, f.ID), in.Close())
}

// prepareFile records file i as complete or missing. A missing file resumes from its partial file, or from a
// copy of a shorter complete one.
func (a *Receiver) prepareFile(i int, b localData) (err error) {
	f, base, resumeOffset := &a.files[i], a.stagedPath(&a.files[i]), b.partBytes
	if resumeOffset < b.prefixFile.bytes {
		resumeOffset, err = a.copyPrefix(b.prefixFile, base+partSuffix)
	}
	if err == nil && b.stalePath != "" {
		err = a.store.fs.Remove(b.stalePath)
	}
	if err != nil {
		return err
	}
	if b.complete {
		a.countReused(f.Bytes)
		return nil
	}
	if resumeOffset >= f.Bytes { // staged for a longer version; the extra bytes are harmless
		a.countReused(f.Bytes)
		return a.Finish(i)
	}
	a.reusedBytes += resumeOffset
	a.missing = append(a.missing, MissingFile{File: *f, Index: i, From: resumeOffset})
	return nil
}

func (rcv *Receiver) countReused(bytes int64) {
	rcv.reusedFiles++
	rcv.reusedBytes += bytes
}

// fileSize returns the size of a file, or 0 if it does not exist.
func (rcv *Receiver) fileSize(name string) (int64, error) {
	f, err := rcv.store.fs.Open(name)
	if errors.Is(err, fs.ErrNotExist) {
		return 0, nil
	}
	if err != nil {
		return 0, err
	}
	n, err := f.Size()
	return n, errors.Join(err, f.Close())
}

// copyPrefix starts a file with a copy of a shorter one with the same ID. A link would expose the appended
// bytes to the snapshot or the writer of the original.
func (rcv *Receiver) copyPrefix(from localFile, to string) (int64, error) {
	in, err := rcv.store.fs.Open(from.path)
	if errors.Is(err, fs.ErrNotExist) {
		return rcv.fileSize(to)
	}
	if err != nil {
		return 0, err
	}
	out, err := rcv.store.incomingFS.Create(to)
	if err != nil {
		return 0, errors.Join(err, in.Close())
	}
	n, err := copyTo(out, io.LimitReader(in, from.bytes))

	// The next attempt would resume the file, and its sync would not report a failure of this flush.
	if flushErr := vfs.WriteOut(out, 0, n); flushErr != nil {
		return 0, errors.Join(err, flushErr, in.Close(), out.Close(), rcv.store.fs.Remove(to))
	}
	return n, errors.Join(err, in.Close(), out.Close())
}

// copyTo copies through its own buffer, bypassing any ReadFrom or WriteTo method.
func copyTo(w io.Writer, r io.Reader) (int64, error) {
	return io.CopyBuffer(struct{ io.Writer }{w}, struct{ io.Reader }{r}, make([]byte, copyBytes))
}

// FileReader reads a linked file of an open snapshot.
type FileReader struct {
	snapshot *Reader
	info     File
	file     vfs.File
}

// OpenFile opens the linked file at index in Files. Close it before the Reader.
func (r *Reader) OpenFile(index int) (*FileReader, error) {
	info := r.meta.Files[index]
	f, err := r.store.fs.Open(filepath.Join(r.Folder(), info.Name))
	if err != nil {
		return nil, fmt.Errorf("read snapshot %s: %w", r.meta.ID, err)
	}
	return &FileReader{r, info, f}, nil
}

// ReadAt fills b. If the file is too short, the snapshot is corrupt and is quarantined.
func (f *FileReader) ReadAt(b []byte, off int64) (int, error) {
	n, err := f.file.ReadAt(b, off)
	if n == len(b) {
		return n, nil
	}
	if err == nil || errors.Is(err, io.EOF) {
		err = f.snapshot.quarantineIfDamaged(fmt.Errorf("%w: %s ends before %d", ErrDamaged, f.info.Name, off+int64(len(b))))
	}
	return n, fmt.Errorf("read snapshot %s: %w", f.snapshot.meta.ID, err)
}

// Close closes the file.
func (f *FileReader) Close() error { return f.file.Close() }
