package snapshot

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"path/filepath"

	"github.com/hashicorp/raft"

	"warren/storage/vfs"
)

// Reader reads a snapshot's state. It returns only data from blocks with a valid checksum, and io.EOF only
// after the whole state. It does not verify the linked files, which have their own checksums; see Folder and
// OpenFile.
type Reader struct {
	store  *Store
	meta   metadata
	file   vfs.File
	closed bool

	buf        []byte // one block's payload
	unread     []byte // unread part of buf
	blocksRead uint64
	bytesRead  int64
	err        error
}

// Meta returns the snapshot's metadata. Size covers only the state.
func (r *Reader) Meta() raft.SnapshotMeta { return r.meta.SnapshotMeta }

// Files returns the linked files, in link order.
func (r *Reader) Files() []File { return r.meta.Files }

// Folder returns the directory of the linked files, or "" if there are none. It exists at least until Close.
func (r *Reader) Folder() string {
	if len(r.meta.Files) == 0 {
		return ""
	}
	return filepath.Join(r.store.dir, r.meta.ID)
}

// Read implements io.Reader.
func (r *Reader) Read(b []byte) (int, error) {
	for len(r.unread) == 0 {
		if r.err != nil {
			return 0, r.err
		}
		r.err = r.quarantineIfDamaged(r.readBlock())
	}
	n := copy(b, r.unread)
	r.unread = r.unread[n:]
	return n, nil
}

// quarantineIfDamaged quarantines the snapshot if err is ErrDamaged, and returns err.
func (r *Reader) quarantineIfDamaged(err error) error {
	if errors.Is(err, ErrDamaged) {
		r.store.quarantine(r.meta.ID, err)
	}
	return err
}

func (r *Reader) readBlock() error {
	if r.bytesRead == r.meta.Size {
		return io.EOF
	}
	var head [blockHeader]byte
	if err := r.readFull(head[:]); err != nil {
		return err
	}
	n := binary.LittleEndian.Uint32(head[:])
	if n == 0 || n > blockBytes || r.bytesRead+int64(n) > r.meta.Size {
		return fmt.Errorf("%w: block %d says it has %d bytes", ErrDamaged, r.blocksRead, n)
	}
	if r.buf == nil {
		r.buf = make([]byte, min(blockBytes, r.meta.Size))
	}
	payload := r.buf[:n]
	if err := r.readFull(payload); err != nil {
		return err
	}
	if blockSum(r.blocksRead, payload) != binary.LittleEndian.Uint32(head[4:]) {
		return fmt.Errorf("%w: checksum of block %d", ErrDamaged, r.blocksRead)
	}
	r.blocksRead++
	r.bytesRead += int64(n)
	r.unread = payload
	return nil
}

func (r *Reader) readFull(b []byte) error {
	_, err := io.ReadFull(r.file, b)
	if errors.Is(err, io.EOF) || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("%w: it ends in block %d, after %d of %d bytes", ErrDamaged, r.blocksRead, r.bytesRead, r.meta.Size)
	}
	if err != nil {
		return fmt.Errorf("read snapshot %s: %w", r.meta.ID, err)
	}
	return nil
}

// Close closes the file and unpins the snapshot.
func (r *Reader) Close() error {
	if r.closed {
		return nil
	}
	r.closed = true
	err := r.file.Close()
	r.store.unpin(r.meta.ID)
	return err
}
