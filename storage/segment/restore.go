package segment

import (
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"warren/internal/fields"
)

// Restore returns a store with the messages of a manifest, all paged out. It hard-links their files from
// snapshotDir, and reads no bodies. Corruption is reported here or when a message is read.
func (f *Folder) Restore(owner Owner, manifestBytes []byte, snapshotDir string) (*Store, error) {
	m := manifestReader{fields.Read(manifestBytes)}
	files, err := m.readFiles()
	if err != nil {
		return nil, err
	}
	if len(files) > 0 && snapshotDir == "" {
		return nil, fmt.Errorf("%w: the segments of a snapshot are not with it", ErrDamaged)
	}
	defer func() {
		for i := range files {
			if x := files[i].file; x != nil {
				x.unref() // the chunks have their own references
			}
		}
	}()
	f.freezeFiles(files)
	for i := range files {
		if err := f.linkFromSnapshot(&files[i], snapshotDir); err != nil {
			return nil, fmt.Errorf("restore segment %s: %w", files[i].name, err)
		}
	}
	s := f.NewStore(owner)
	if err := s.restoreQueues(&m, files); err != nil {
		owner.Lock()
		s.Close()
		owner.Unlock()
		return nil, err
	}
	return s, nil
}

// freezeFiles stops appends to local files that have the same id as a restored file. That happens if the
// snapshot comes from a peer that once received the file from this node. Otherwise the next snapshot would
// list one id under two names, which peers reject.
func (f *Folder) freezeFiles(files []restoredFile) {
	for _, local := range f.listFiles() {
		if slices.ContainsFunc(files, func(x restoredFile) bool { return x.id == local.id }) {
			local.frozen.Store(true)
		}
	}
}

// linkFromSnapshot links a snapshot's file into the folder under a new name, because the old name may be in
// use or about to be removed.
func (f *Folder) linkFromSnapshot(x *restoredFile, snapshotDir string) error {
	fs := f.pager.fs
	name, _ := f.newName()
	path := filepath.Join(f.dir, name)
	if err := fs.Link(filepath.Join(snapshotDir, x.name), path); err != nil {
		return err
	}
	in, err := fs.Open(path)
	if err != nil {
		return errors.Join(err, fs.Remove(path))
	}
	x.file = &file{folder: f, name: name, id: x.id, f: in}
	x.file.size.Store(x.bytes)
	x.file.syncedBytes.Store(x.bytes) // synced before the snapshot linked it
	f.addFile(x.file)
	size, err := in.Size()
	if err == nil && size < x.bytes {
		err = fmt.Errorf("%w: %d of %d bytes are left", ErrDamaged, size, x.bytes)
	}
	return errors.Join(err, x.checkHeader())
}

func (x *restoredFile) checkHeader() error {
	var head [fileHeaderBytes]byte
	if n, err := x.file.f.ReadAt(head[:], 0); n < len(head) {
		return fmt.Errorf("%w: %w", ErrDamaged, err)
	}
	return checkFileHeader(head[:], x.id)
}

// restoreQueues adds the queues in the rest of the manifest. It takes the owner's lock, because the Pager already
// sees the store.
func (s *Store) restoreQueues(m *manifestReader, files []restoredFile) error {
	queues := m.Uint()
	for i, last := uint64(0), uint64(0); i < queues; i++ {
		id, chunks := m.Uint(), m.Uint()
		if m.Err() != nil || i > 0 && id <= last {
			return errManifest
		}
		last = id
		qu, err := m.readQueue(id, chunks, files)
		if len(qu.chunks) > 0 {
			s.owner.Lock()
			s.queues[id] = qu
			s.pagedOutChunks += qu.pagedOutChunks
			s.total.add(qu.usage)
			s.owner.Unlock()
		}
		if err != nil {
			return err
		}
	}
	if m.Err() != nil || m.More() {
		return errManifest
	}
	return nil
}

// readQueue decodes a queue's chunks. On error it also returns the chunks decoded so far.
func (m *manifestReader) readQueue(id, chunks uint64, files []restoredFile) (*queue, error) {
	qu := &queue{id: id}
	for next := uint64(0); chunks > 0; chunks-- {
		c, err := m.readChunk(next, files)
		if err != nil {
			return qu, err
		}
		c.file.ref()
		qu.chunks = append(qu.chunks, c)
		qu.usage.add(c.usage)
		qu.pagedOutChunks++
		next = c.first + uint64(c.slots)
		qu.lastSeq, qu.hasLastSeq = next-1, true
	}
	return qu, nil
}

// Live calls f with each range of live messages, in order within each queue, until f returns false.
func (s *Store) Live(f func(q, first, last uint64) bool) {
	for id, qu := range s.queues {
		for _, c := range qu.chunks {
			for slot := int(c.deadPrefix); slot < int(c.slots); slot++ {
				if c.isDead(slot) {
					continue
				}
				from := slot
				for slot+1 < int(c.slots) && !c.isDead(slot+1) {
					slot++
				}
				if !f(id, c.first+uint64(from), c.first+uint64(slot)) {
					return
				}
			}
		}
	}
}
