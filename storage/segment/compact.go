package segment

const (
	// sparsePercent is the utilization below which a file is compacted.
	sparsePercent = 35
	// compactBytes limits how much is rewritten per compactInterval.
	compactBytes = 128 << 20
)

// retireEmptyFiles releases the files that are open for appending but hold no live extent. An idle group with
// empty queues would otherwise keep such a file forever. It runs on the writer goroutine.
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

// compactOneFile moves the live extents of one sparse file to the current file of its folder. The sparse file is
// removed when its last reference is released.
func (p *Pager) compactOneFile() {
	if p.lastWriteFailed && p.residentBytes.Load() > p.budget() {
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

// sparsestFile returns the least utilized file, or nil if none is sparse. It runs on the writer goroutine.
func (s *Store) sparsestFile() *file {
	if s.folder == nil {
		return nil
	}
	files := s.folder.listFiles()
	if len(files) < 2 {
		return nil
	}
	liveBytes := make(map[*file]int64, len(files))
	s.owner.Lock()
	for _, qu := range s.queues {
		for _, c := range qu.chunks {
			if c.file != nil {
				// Scale by the messages in the extent, which may be few of the chunk's slots.
				liveBytes[c.file] += int64(c.size) * int64(c.liveCount) / int64(max(1, c.storedCount))
			}
		}
	}
	s.owner.Unlock()
	var sparsest *file
	for _, f := range files {
		n, inUse := liveBytes[f] // a file not in use is referenced only by a view or by another store of the folder
		if f.isCurrent.Load() || !inUse || n*100 >= f.size.Load()*sparsePercent {
			continue
		}
		if sparsest == nil || n*sparsest.size.Load() < liveBytes[sparsest]*f.size.Load() {
			sparsest = f
		}
	}
	return sparsest
}

// compact rewrites the chunks that are stored in f.
func (p *Pager) compact(s *Store, f *file) error {
	s.owner.Lock()
	var batch []victim
	remaining := int64(compactBytes)
	for _, qu := range s.queues {
		for _, c := range qu.chunks {
			if c.file == f && c.liveCount > 0 && !c.writing && remaining > 0 {
				c.writing = true
				remaining -= int64(c.size)
				batch = append(batch, victim{queue: qu, chunk: c, view: c.capture(), compacting: true})
			}
		}
	}
	s.owner.Unlock()
	var err error
	for i := range batch {
		v := &batch[i]
		oldView := v.view
		v.view.file = nil
		var readErr error
		if err == nil && v.view.recs == nil {
			readErr = v.reload(oldView)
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
		oldView.releaseExtent()
	}
	return err
}

// reload reads the messages of a chunk that is being compacted from its old extent.
func (v *victim) reload(from chunkView) error {
	l, err := from.load(v.queue.id)
	if err != nil {
		return err
	}
	v.view.recs, v.view.blocks = l.recs, l.blocks
	return nil
}
