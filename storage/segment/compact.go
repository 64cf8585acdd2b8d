package segment

const (
	// sparsePercent is the part of a file, in per cent, that must be in use for it
	// to stay as it is.
	sparsePercent = 35
	// compactBytes is how much is written anew at once, every compactInterval.
	compactBytes = 128 << 20
)

// retireIfEmpty has the files go that are written to and hold nothing any more: a
// group that was drained, and is not written to, would keep one for good. Runs on
// the writer.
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

// compactOne looks for sparse files, and writes what is in use of one of them
// to the current file of its folder. The file goes when the last who reads it
// lets go of it.
func (p *Pager) compactOne() {
	if p.failing && p.residentBytes.Load() > p.budget() {
		return // any disk space that becomes free is for paging out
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

// sparsestFile finds the file with the least part in use, if that is little. Runs
// on the writer.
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
				// Of what was written: that was little already if most had gone by then.
				used[c.file] += int64(c.size) * int64(c.live) / int64(max(1, c.stored))
			}
		}
	}
	s.owner.Unlock()
	var found *file
	for _, f := range files {
		n, inUse := used[f] // not in use here: a view, or another store of the folder, has it
		if f.growing.Load() || !inUse || n*100 >= f.size.Load()*sparsePercent {
			continue
		}
		if found == nil || n*found.size.Load() < used[found]*f.size.Load() {
			found = f
		}
	}
	return found
}

// compact moves the chunks of a file.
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
		v.view.recs, v.view.blocks = nil, nil // not all of the batch at once in memory
		s.owner.Lock()
		s.finishPageOut(v)
		if readErr != nil && !v.chunk.released { // who does not say so tries for ever
			s.owner.Damaged(readErr)
		}
		s.owner.Unlock()
		from.releaseExtent()
	}
	return err
}

// reload reads a victim's messages from where they are now.
func (v *victim) reload(from chunkView) error {
	l, err := from.load(v.queue.id)
	if err != nil {
		return err
	}
	v.view.recs, v.view.blocks = l.recs, l.blocks
	return nil
}
