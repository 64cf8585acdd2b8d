package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"path/filepath"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

const (
	// blockBytes is the amount of state covered by one checksum.
	blockBytes = 256 << 10
	// blockHeader is the size of a block's header: u32 payload length, u32 CRC-32C of the block's number and
	// payload.
	blockHeader = 8
)

var errCancelled = errors.New("snapshot was cancelled")

// Sink writes one snapshot. Raft calls Close twice, from the same goroutine.
type Sink struct {
	store  *Store
	tmpDir string
	meta   raft.SnapshotMeta
	files  []File
	file   vfs.File
	out    vfs.FlushingWriter // to file; the state may be large

	block         []byte // space for the header, then the payload
	blocksWritten uint64
	writeErr      error // set by a failed Write or Link; the snapshot cannot be finished

	fromPeer bool

	closed bool
	err    error // result of the first Close, or errCancelled
}

// ID implements raft.SnapshotSink.
func (s *Sink) ID() string { return s.meta.ID }

// Write buffers state, and writes it in blocks.
func (s *Sink) Write(b []byte) (int, error) {
	if s.closed {
		return 0, errors.Join(errors.New("write to an ended snapshot"), s.err)
	}
	written := 0
	for len(b) > 0 && s.writeErr == nil {
		n := min(len(b), blockHeader+blockBytes-len(s.block))
		s.block = append(s.block, b[:n]...)
		b = b[n:]
		written += n
		if len(s.block) == blockHeader+blockBytes {
			s.writeErr = s.writeBlock()
		}
	}
	s.meta.Size += int64(written)
	return written, s.writeErr
}

// Link adds the first bytes of the file at path to the snapshot, as a hard link called name. The caller must
// have synced those bytes and must never change them, but may append more. For id, see File.
func (s *Sink) Link(name, path string, bytes int64, id string) error {
	f := File{Name: name, Bytes: bytes, ID: id}
	switch {
	case s.closed:
		return errors.Join(errors.New("link into an ended snapshot"), s.err)
	case !f.valid():
		return fmt.Errorf("link %s into snapshot: bad name, id or length", name)
	}
	if err := s.store.fs.Link(path, filepath.Join(s.tmpDir, name)); err != nil {
		s.writeErr = errors.Join(s.writeErr, fmt.Errorf("link %s into snapshot: %w", name, err))
		return s.writeErr
	}
	s.files = append(s.files, f)
	return nil
}

func (s *Sink) writeBlock() error {
	payload := s.block[blockHeader:]
	if len(payload) == 0 {
		return nil
	}
	binary.LittleEndian.PutUint32(s.block, uint32(len(payload)))
	binary.LittleEndian.PutUint32(s.block[4:], blockSum(s.blocksWritten, payload))
	if _, err := s.out.Write(s.block); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	s.blocksWritten++
	s.block = s.block[:blockHeader]
	return nil
}

// blockSum returns a block's checksum. It includes the block's number, to detect misplaced blocks.
func blockSum(number uint64, payload []byte) uint32 {
	var b [8]byte
	binary.LittleEndian.PutUint64(b[:], number)
	return crc32.Update(crc32.Checksum(b[:], castagnoli), castagnoli, payload)
}

// Close makes the snapshot durable and lists it. Once Close returns nil, Raft may discard its log up to the
// snapshot's index.
func (s *Sink) Close() error {
	if s.closed {
		return s.err
	}
	s.closed = true
	if s.fromPeer { // before the rename, so that it is never mistaken for restored
		s.writeErr = errors.Join(s.writeErr, s.store.markUnrestored(s.meta.ID))
	}
	s.err = s.finish()
	if s.err != nil {
		s.err = errors.Join(s.err, s.store.fs.Remove(s.tmpDir))
		if s.fromPeer { // the rename may have taken effect
			s.err = errors.Join(s.err, s.store.DiscardUnrestored(true))
		}
		return s.err
	}
	s.store.reapOrWarn() // a failure does not affect this snapshot
	if err := s.store.dropIncoming(); err != nil {
		s.store.log.Warn("failed to delete partially received snapshots", "err", err)
	}
	return nil
}

func (s *Sink) finish() error {
	err := s.writeErr
	if err == nil {
		err = s.writeBlock()
	}
	if err == nil {
		err = s.file.Sync()
	}
	if err := errors.Join(err, s.file.Close()); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	s.block = nil
	generation, err := s.store.nextGeneration(s.meta.Term, s.meta.Index)
	if err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	if err := s.store.writeMeta(s.tmpDir, metadata{s.meta, s.files, generation}); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	// This sync makes the names of the state, metadata and linked files durable. The contents of linked files
	// were synced before Link.
	if err := s.store.fs.SyncDir(s.tmpDir); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	if err := s.store.fs.Rename(s.tmpDir, filepath.Join(s.store.dir, s.meta.ID)); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	if err := s.store.fs.SyncDir(s.store.dir); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	return nil
}

// Cancel abandons the snapshot. After Close it does nothing.
func (s *Sink) Cancel() error {
	if s.closed {
		return nil
	}
	s.closed, s.err = true, errCancelled
	s.block = nil
	return errors.Join(s.file.Close(), s.store.fs.Remove(s.tmpDir))
}
