package segment

const (
	// sparsePercent is the utilization below which a file is compacted.
	sparsePercent = 35
	// compactBytes limits how much is rewritten per compactInterval.
	compactBytes = 128 << 20
)

// retireEmptyFiles releases current files that hold no live extent. A drained, idle group would otherwise
// keep one forever. It runs on the writer goroutine.
func (p *Pager) retireEmptyFiles() {
	for _, s := range p.storesBySize() {
		if s.folder == nil {
			continue
		}
		s.folder.pageWriter.retireIfEmpty()
		if w := s.folder.takeSnapshotWriter(); w != nil {
			w.retireIfEmpty()
			s.folder.returnSnapshotWriter(w)
		}
	}
}

// compactOne moves the live extents of one sparse file to the current file of its folder. The sparse file is
// removed when its last reference is released.
func (p *Pager) compactOne() {
	if p.failing && p.residentBytes.Load() > p.budget() {
		return // leave any free disk space for paging out
	}
	for _, s := range p.storesBySize() {
		if sparse := s.sparsestFile(); sparse != nil {
			if err := p.compact(s, sparse); err != nil {
				p.log.Error("failed to compact a segment file", "file", sparse.name, "err", err)
			}
			return
		}
	}
}

// sparsestFile returns the file with the lowest utilization, or nil if none is sparse. It runs on the writer
// goroutine.
func (s *Store) sparsestFile() *file {
	if s.folder == nil {
		return nil
	}
	files := s.folder.list()
	if len(files) < 2 {
		return nil
	}
	used := make(map[*file]int64, len(files))
	s.owner.Lock()
	for _, qu := range s.queues {
		for _, c := range qu.chunks {
			if c.file != nil {
				// Scale by the messages in the extent, which may be few of the chunk's slots.
				used[c.file] += int64(c.size) * int64(c.live) / int64(max(1, c.stored))
			}
		}
	}
	s.owner.Unlock()
	var found *file
	for _, f := range files {
		n, inUse := used[f] // a file not in use is referenced only by a view or by another store of the folder
		if f.growing.Load() || !inUse || n*100 >= f.size.Load()*sparsePercent {
			continue
		}
		if found == nil || n*found.size.Load() < used[found]*f.size.Load() {
			found = f
		}
	}
	return found
}

// compact rewrites the chunks that are stored in f.
func (p *Pager) compact(s *Store, f *file) error {
	s.owner.Lock()
	var batch []victim
	left := int64(compactBytes)
	for _, qu := range s.queues {
		for _, c := range qu.chunks {
			if c.file == f && c.live > 0 && !c.writing && left > 0 {
				c.writing = true
				left -= int64(c.size)
				batch = append(batch, victim{queue: qu, chunk: c, view: c.capture(), move: true})
			}
		}
	}
	s.owner.Unlock()
	var err error
	for i := range batch {
		v := &batch[i]
		from := v.view
		v.view.file = nil
		var readErr error
		if err == nil && v.view.recs == nil {
			readErr = v.reload(from)
			err = readErr
		}
		if err == nil {
			err = s.folder.pageWriter.write(v.queue.id, &v.view)
		}
		v.view.recs, v.view.blocks = nil, nil // avoid holding the whole batch in memory
		s.owner.Lock()
		s.finishPageOut(v)
		if readErr != nil && !v.chunk.released { // otherwise compaction would retry forever
			s.owner.Damaged(readErr)
		}
		s.owner.Unlock()
		from.releaseExtent()
	}
	return err
}

// reload reads a victim's messages from their old extent.
func (v *victim) reload(from chunkView) error {
	l, err := from.load(v.queue.id)
	if err != nil {
		return err
	}
	v.view.recs, v.view.blocks = l.recs, l.blocks
	return nil
}
