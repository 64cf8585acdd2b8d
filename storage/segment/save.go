package segment

// A snapshot does not copy bodies: Save writes what is in memory only, once,
// and the Pager need not write it again; what was on disk stays as it is. The
// snapshot then links the files, and AppendTo says what of them it refers to.
//
// This is safe to do with files that are appended to later, and that the Pager
// removes or writes anew: no byte below a file's size is ever written again,
// all that the manifest refers to is below what was synced before the link, and
// a link keeps the bytes whatever happens to the other name. The folder itself
// is never synced: its names need not survive.

const (
	// saveBytes and saveChunks are about how much is written between two looks
	// at the store, which hold the owner's lock for that long.
	saveBytes  = 4 << 20
	saveChunks = 64
)

// pendingSave is a chunk of a View that is not on disk yet, or on one that is not
// to be trusted.
type pendingSave struct {
	queue   uint64
	view    *chunkView
	claimed bool // the chunk will have the new extent
}

// SavedFile is a file that a saved View refers to.
type SavedFile struct {
	Name, Path string
	ID         string // two files of the same id have the same bytes, as far as both go
	Bytes      int64  // that are durable
}

// Save writes what the view has in memory, and makes all that it refers to
// durable. It lets go of the memory on its way. To be called from one
// goroutine, without the owner's lock. After an error, which is ErrDamaged if
// something cannot be read any more, the view is good for Release only.
func (v *View) Save() error {
	if err := v.Unload(); err != nil {
		return err
	}
	return v.sync()
}

// Unload is Save that makes nothing durable: for who reads the view slowly, and is not to
// hold on to memory meanwhile.
func (v *View) Unload() error {
	f := v.store.folder
	if f == nil {
		return nil // there is no disk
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
			if err := v.store.save(w, batch); err != nil {
				return err
			}
			batch, bytes = batch[:0], 0
		}
	}
	return v.store.save(w, batch)
}

// save writes a batch.
func (s *Store) save(w *writer, batch []pendingSave) error {
	s.owner.Lock()
	for i := range batch {
		batch[i].claim()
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

// unchanged says that the chunk has the same messages as when it was captured.
func (x *pendingSave) unchanged() bool {
	c, v := x.view.chunk, x.view
	return !c.released && c.first == v.first && int(c.slots) == v.slots
}

// claim takes the extent that the Pager has written since, or keeps the Pager
// from writing one now. An extent that was written when some of what the view
// has was gone already is of no use.
func (x *pendingSave) claim() {
	c, v := x.view.chunk, x.view
	switch {
	case !x.unchanged():
	case c.file != nil && c.file != v.file && !c.file.syncFailed.Load() && c.live == v.live:
		old := v.file
		v.retainExtent(c)
		v.commonAttrs, v.attrs = c.commonAttrs, c.attrs
		v.recs, v.blocks = nil, nil
		if old != nil {
			old.unref()
		}
	case !c.writing:
		c.writing, x.claimed = true, true
	}
}

// write gives the view an extent, unless claim has found one.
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
	v.recs, v.blocks = nil, nil // not all of the view at once in memory
	if old != nil {
		old.unref()
	}
	return nil
}

// finish gives the new extent to the chunk as well, if it is what it was. If nothing
// lives in it any more, it is to keep no file.
func (x *pendingSave) finish(s *Store) {
	if !x.claimed {
		return
	}
	c, v := x.view.chunk, x.view
	c.writing = false
	if v.file == nil || v.file == c.file || c.live == 0 || !x.unchanged() {
		return
	}
	if c.file != nil {
		c.file.unref()
	}
	c.file, c.extentAt, c.size, c.stored = v.file, v.extentAt, v.size, v.stored
	c.commonAttrs, c.attrs = v.commonAttrs, v.attrs
	c.file.ref()
	s.clearUnwritten(c)
}

// savedFile is a file that a View refers to, and how much of it is durable.
type savedFile struct {
	file  *file
	bytes int64
}

// sync makes the extents durable, and lists their files.
func (v *View) sync() error {
	v.saved = nil
	upTo := map[*file]int64{}
	for i := range v.queues {
		q := &v.queues[i]
		for j := range q.chunks {
			c := &q.chunks[j]
			if _, known := upTo[c.file]; !known {
				v.saved = append(v.saved, savedFile{file: c.file})
			}
			upTo[c.file] = max(upTo[c.file], int64(c.extentAt)*extentAlign+int64(c.size))
		}
	}
	for i := range v.saved {
		x := &v.saved[i]
		if err := x.file.syncUpTo(upTo[x.file]); err != nil {
			return err
		}
		x.bytes = x.file.synced.Load()
	}
	return nil
}

// Files are the files that a saved view refers to, in the manifest's order.
func (v *View) Files() []SavedFile {
	out := make([]SavedFile, len(v.saved))
	for i, x := range v.saved {
		out[i] = SavedFile{Name: x.file.name, Path: x.file.path(), ID: x.file.id, Bytes: x.bytes}
	}
	return out
}
