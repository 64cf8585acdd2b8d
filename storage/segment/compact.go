package segment

import (
	"cmp"
	"slices"
)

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
			if p.checkWrite() != nil {
				return
			}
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
	if len(s.folder.listFiles()) < 2 {
		return nil
	}
	for _, x := range s.sparseFiles(sparsePercent) {
		if !x.file.isCurrent.Load() {
			return x.file
		}
	}
	return nil
}

// sparseFile is a file with the size of its extents, and an estimate of their live part.
type sparseFile struct {
	file                   *file
	extentBytes, liveBytes int64
}

func (x sparseFile) utilization() float64 { return float64(x.liveBytes) / float64(x.extentBytes) }

// sparseFiles returns the store's files below a utilization, the sparsest first.
func (s *Store) sparseFiles(belowPercent int64) (sparse []sparseFile) {
	liveBytes := s.liveBytesByFile()
	for _, f := range s.folder.listFiles() {
		n, inUse := liveBytes[f] // a file not in use is referenced only by a view or by another store of the folder
		x := sparseFile{file: f, extentBytes: f.size.Load() - fileHeaderBytes, liveBytes: n}
		if inUse && x.liveBytes*100 < x.extentBytes*belowPercent {
			sparse = append(sparse, x)
		}
	}
	slices.SortStableFunc(sparse, func(a, b sparseFile) int { return cmp.Compare(a.utilization(), b.utilization()) })
	return sparse
}

func (s *Store) liveBytesByFile() map[*file]int64 {
	liveBytes := map[*file]int64{}
	s.owner.Lock()
	defer s.owner.Unlock()
	for _, qu := range s.queues {
		for _, c := range qu.chunks {
			if c.file != nil {
				// Scale by the messages in the extent, which may be few of the chunk's slots.
				liveBytes[c.file] += int64(c.size) * int64(c.liveCount) / int64(max(1, c.storedCount))
			}
		}
	}
	return liveBytes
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
		return from.explain(v.queue.id, err)
	}
	v.view.recs, v.view.blocks = l.recs, l.blocks
	return nil
}
