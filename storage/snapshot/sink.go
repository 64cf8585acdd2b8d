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

	block         []byte // space for the header, then the payload
	blocksWritten uint64
	bytes         int64 // size of the file
	flushedBytes  int64 // bytes passed to WriteOut; the state may be large
	writeErr      error // set by a failed Write or Link; the snapshot cannot be finished

	fromPeer bool

	closed bool
	err    error // result of the first Close, or errCancelled
}

// ID implements raft.SnapshotSink.
func (k *Sink) ID() string { return k.meta.ID }

// Write buffers state, and writes it in blocks.
func (k *Sink) Write(b []byte) (int, error) {
	if k.closed {
		return 0, errors.Join(errors.New("write to an ended snapshot"), k.err)
	}
	written := 0
	for len(b) > 0 && k.writeErr == nil {
		n := min(len(b), blockHeader+blockBytes-len(k.block))
		k.block = append(k.block, b[:n]...)
		b = b[n:]
		written += n
		if len(k.block) == blockHeader+blockBytes {
			k.writeErr = k.writeBlock()
		}
	}
	k.meta.Size += int64(written)
	return written, k.writeErr
}

// Link adds the first bytes of the file at path to the snapshot, as a hard link called name. The caller must
// have synced those bytes and must never change them, but may append more. For id, see File.
func (k *Sink) Link(name, path string, bytes int64, id string) error {
	f := File{Name: name, Bytes: bytes, ID: id}
	switch {
	case k.closed:
		return errors.Join(errors.New("link into an ended snapshot"), k.err)
	case !f.valid():
		return fmt.Errorf("link %s into snapshot: bad name, id or length", name)
	}
	if err := k.store.fs.Link(path, filepath.Join(k.tmpDir, name)); err != nil {
		k.writeErr = errors.Join(k.writeErr, fmt.Errorf("link %s into snapshot: %w", name, err))
		return k.writeErr
	}
	k.files = append(k.files, f)
	return nil
}

func (k *Sink) writeBlock() error {
	payload := k.block[blockHeader:]
	if len(payload) == 0 {
		return nil
	}
	binary.LittleEndian.PutUint32(k.block, uint32(len(payload)))
	binary.LittleEndian.PutUint32(k.block[4:], blockSum(k.blocksWritten, payload))
	if _, err := k.file.Write(k.block); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	k.blocksWritten++
	k.bytes += int64(len(k.block))
	k.block = k.block[:blockHeader]
	if k.bytes-k.flushedBytes < vfs.StepBytes {
		return nil
	}
	if err := vfs.WriteOut(k.file, k.flushedBytes, k.bytes); err != nil {
		return fmt.Errorf("write snapshot: %w", err)
	}
	k.flushedBytes = k.bytes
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
func (k *Sink) Close() error {
	if k.closed {
		return k.err
	}
	k.closed = true
	if k.fromPeer { // before the rename, so that it is never mistaken for restored
		k.writeErr = errors.Join(k.writeErr, k.store.markUnrestored(k.meta.ID))
	}
	k.err = k.finish()
	if k.err != nil {
		k.err = errors.Join(k.err, k.store.fs.Remove(k.tmpDir))
		if k.fromPeer { // the rename may have taken effect
			k.err = errors.Join(k.err, k.store.DiscardUnrestored(true))
		}
		return k.err
	}
	k.store.reapOrWarn() // a failure does not affect this snapshot
	if err := k.store.dropIncoming(); err != nil {
		k.store.log.Warn("failed to delete partially received snapshots", "err", err)
	}
	return nil
}

func (k *Sink) finish() error {
	err := k.writeErr
	if err == nil {
		err = k.writeBlock()
	}
	if err == nil {
		err = k.file.Sync()
	}
	if err := errors.Join(err, k.file.Close()); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	k.block = nil
	if err := k.store.writeMeta(k.tmpDir, metadata{k.meta, k.files}); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	// This sync makes the names of the state, metadata and linked files durable. The contents of linked files
	// were synced before Link.
	if err := k.store.fs.SyncDir(k.tmpDir); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	if err := k.store.fs.Rename(k.tmpDir, filepath.Join(k.store.dir, k.meta.ID)); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	if err := k.store.fs.SyncDir(k.store.dir); err != nil {
		return fmt.Errorf("finish snapshot: %w", err)
	}
	return nil
}

// Cancel abandons the snapshot. After Close it does nothing.
func (k *Sink) Cancel() error {
	if k.closed {
		return nil
	}
	k.closed, k.err = true, errCancelled
	k.block = nil
	return errors.Join(k.file.Close(), k.store.fs.Remove(k.tmpDir))
}
