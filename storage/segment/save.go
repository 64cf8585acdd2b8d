package segment

// A snapshot does not copy bodies. Save writes the chunks that are only in memory, and the Pager reuses those
// extents. The snapshot then links the files, and AppendTo records the extents that it refers to.
//
// This is safe although the files may later grow, or be compacted or removed: bytes below a file's size never
// change, everything in the manifest is synced before the link, and a link keeps the data when the other name
// is removed. The folder itself is never synced, because its names need not survive.

const (
	// saveBytes and saveChunks limit a batch, and so the time for which the owner's lock is held.
	saveBytes  = 4 << 20
	saveChunks = 64
)

// pendingSave is a chunk of a View that has no extent, or has one in a file whose sync failed.
type pendingSave struct {
	queue     uint64
	view      *chunkView
	ownsWrite bool // this save has set chunk.writing, and finish gives the new extent to the chunk
}

// SavedFile is a file that a saved View refers to.
type SavedFile struct {
	Name, Path string
	ID         string // files with the same id are identical up to the shorter length
	Bytes      int64  // durable length
}

// Save writes the view's in-memory chunks, releasing their memory as it goes, and makes all its extents
// durable. Call it from one goroutine, without the owner's lock. It returns ErrDamaged if an extent is
// unreadable. After an error the view can only be released.
func (v *View) Save() error {
	if err := v.Unload(); err != nil {
		return err
	}
	return v.sync()
}

// Unload is like Save, but does not sync. It frees the view's memory while a slow reader uses the view.
func (v *View) Unload() error {
	f := v.store.folder
	if f == nil {
		return nil // the store does not page
	}
	w := f.borrowSnapshotWriter()
	defer f.returnSnapshotWriter(w)
	var batch []pendingSave
	bytes := int64(0)
	for i := range v.queues {
		q := &v.queues[i]
		for j := range q.chunks {
			c := &q.chunks[j]
			if c.file != nil && !c.file.syncFailed.Load() {
				continue
			}
			batch = append(batch, pendingSave{queue: q.id, view: c})
			if bytes += c.usage.bytes; bytes < saveBytes && len(batch) < saveChunks {
				continue
			}
			if err := v.store.saveBatch(w, batch); err != nil {
				return err
			}
			batch, bytes = batch[:0], 0
		}
	}
	return v.store.saveBatch(w, batch)
}

func (s *Store) saveBatch(w *writer, batch []pendingSave) error {
	s.owner.Lock()
	for i := range batch {
		batch[i].adoptOrReserve()
	}
	s.owner.Unlock()
	var err error
	for i := range batch {
		if err == nil {
			err = batch[i].write(w)
		}
	}
	s.owner.Lock()
	for i := range batch {
		batch[i].finish(s)
	}
	s.owner.Unlock()
	return err
}

// chunkUnchanged reports whether the chunk spans the same messages as when it was captured.
func (x *pendingSave) chunkUnchanged() bool {
	c, v := x.view.chunk, x.view
	return !c.released && c.first == v.first && int(c.slots) == v.slots
}

// adoptOrReserve makes the view use an extent that the Pager has written since the capture, unless that
// extent may lack messages of the view. Otherwise it marks the chunk as being written, so that the Pager does
// not write it too.
func (x *pendingSave) adoptOrReserve() {
	c, v := x.view.chunk, x.view
	switch {
	case !x.chunkUnchanged():
	case c.file != nil && c.file != v.file && !c.file.syncFailed.Load() && c.liveCount == v.liveCount:
		old := v.file
		v.retainExtent(c)
		v.commonAttrs, v.attrs = c.commonAttrs, c.attrs
		v.recs, v.blocks = nil, nil
		if old != nil {
			old.unref()
		}
	case !c.writing:
		c.writing, x.ownsWrite = true, true
	}
}

// write gives the view an extent, unless adoptOrReserve has found one.
func (x *pendingSave) write(w *writer) error {
	v, old := x.view, x.view.file
	if old != nil && !old.syncFailed.Load() {
		return nil
	}
	if v.recs == nil {
		l, err := v.load(x.queue)
		if err != nil {
			return err
		}
		v.recs, v.blocks = l.recs, l.blocks
	} else {
		v.computeAttrs(w.folder.pager.indexOpts.Flags)
	}
	if err := w.write(x.queue, v); err != nil {
		return err
	}
	v.recs, v.blocks = nil, nil // avoid holding the whole view in memory
	if old != nil {
		old.unref()
	}
	return nil
}

// finish gives the new extent to the chunk too, if the chunk is unchanged. A chunk without live messages must
// not retain a file.
func (x *pendingSave) finish(s *Store) {
	if !x.ownsWrite {
		return
	}
	c, v := x.view.chunk, x.view
	c.writing = false
	if v.file == nil || v.file == c.file || c.liveCount == 0 || !x.chunkUnchanged() {
		return
	}
	if c.file != nil {
		c.file.unref()
	}
	c.file, c.extentAt, c.size, c.storedCount = v.file, v.extentAt, v.size, v.storedCount
	c.commonAttrs, c.attrs = v.commonAttrs, v.attrs
	c.file.ref()
	s.clearExtraDiskBytes(c)
	s.countUnsaved(c)
}

// savedFile is a file that a View refers to, with its durable length.
type savedFile struct {
	file  *file
	bytes int64
}

// sync makes the extents durable, and lists their files.
func (v *View) sync() error {
	v.savedFiles = nil
	endByFile := map[*file]int64{}
	for i := range v.queues {
		q := &v.queues[i]
		for j := range q.chunks {
			c := &q.chunks[j]
			if _, known := endByFile[c.file]; !known {
				v.savedFiles = append(v.savedFiles, savedFile{file: c.file})
			}
			endByFile[c.file] = max(endByFile[c.file], int64(c.extentAt)*extentAlign+int64(c.size))
		}
	}
	for i := range v.savedFiles {
		x := &v.savedFiles[i]
		if err := x.file.syncUpTo(endByFile[x.file]); err != nil {
			return err
		}
		x.bytes = x.file.syncedBytes.Load()
	}
	return nil
}

// Files returns the files that a saved view refers to, in manifest order.
func (v *View) Files() []SavedFile {
	out := make([]SavedFile, len(v.savedFiles))
	for i, x := range v.savedFiles {
		out[i] = SavedFile{Name: x.file.name, Path: x.file.path(), ID: x.file.id, Bytes: x.bytes}
	}
	return out
}
