package segment

import "slices"

// Each paged-out chunk leaves a record in memory. Thousands of queues that grow at once divide the budget among them,
// so their chunks are paged out small, and the records would outgrow the budget. A scratch Pager then rewrites
// consecutive small chunks as one.

const (
	// chunkRecordBytes is about the memory of a paged-out chunk.
	chunkRecordBytes = 112
	// Chunks are merged once their records take 1/mergeBudgetDivisor of the budget.
	mergeBudgetDivisor = 8
	// A merged chunk has about 1/mergedDivisor of a full one's bytes, because many readers may have to load theirs at once.
	mergedDivisor = 12
	// mergedSlots ends a merge of tiny messages.
	mergedSlots = chunkSlots / 2
)

// mergeSmallChunks merges the chunks that end with those of a page-out. It runs on the writer goroutine.
func (p *Pager) mergeSmallChunks(s *Store, batch []victim) {
	for i := range batch {
		qu := batch[i].queue
		s.owner.Lock()
		run := s.selectMerge(qu, batch[i].chunk)
		views := make([]chunkView, len(run))
		for j, c := range run {
			views[j] = c.capture()
		}
		s.owner.Unlock()

		if len(run) > 0 && p.checkWrite() == nil {
			s.merge(qu, run, views)
		}
		for j := range views {
			views[j].releaseExtent()
		}
	}
}

// selectMerge returns the small chunks up to last, if there are enough for a merge.
func (s *Store) selectMerge(qu *queue, last *chunk) []*chunk {
	recordsMatter := int64(s.pagedOutChunks)*chunkRecordBytes > s.folder.pager.budget()/mergeBudgetDivisor
	if !recordsMatter || last.released {
		return nil
	}

	end := qu.search(last.first) + 1
	bytes, slots := int64(0), 0
	for i := end - 1; i >= 0; i-- {
		c := qu.chunks[i]
		isAdjacent := i == end-1 || c.first+uint64(c.slots) == qu.chunks[i+1].first
		isSmall := int64(c.size) < s.chunkBytes/mergedDivisor/2 && c.slots < mergedSlots/2
		if !isAdjacent || !isSmall || !s.isUntouchedOnDisk(c) {
			return nil
		}

		bytes, slots = bytes+int64(c.size), slots+int(c.slots)
		if bytes >= s.chunkBytes/mergedDivisor || slots >= mergedSlots || end-i == blocksMax {
			return slices.Clone(qu.chunks[i:end])
		}
	}
	return nil
}

// isUntouchedOnDisk reports whether a chunk is paged out with all its messages, and no reader waits for it.
func (s *Store) isUntouchedOnDisk(c *chunk) bool {
	isComplete := !c.released && c.liveCount == c.slots
	isRequested := c.loadState != loadNone || c.expiries != nil || s.excerpts[c] != nil
	return c.mem == nil && isComplete && !isRequested
}

// merge replaces a run of chunks by one. After an error they stay as they are, and their reader meets any damage.
func (s *Store) merge(qu *queue, run []*chunk, views []chunkView) {
	merged := chunkView{first: views[0].first}
	defer func() {
		for _, b := range merged.blocks {
			s.freeBlocks.sharedPool.Put(b)
		}
	}()

	for i := range views {
		l, err := views[i].loadInto(s.freeBlocks.getForExtent(views[i].size), qu.id)
		if err != nil {
			return
		}
		for _, r := range l.recs {
			r.block = uint8(i)
			merged.recs = append(merged.recs, r)
		}
		merged.blocks = append(merged.blocks, l.blocks[0])
		merged.usage.add(views[i].usage)
		merged.hasExpiry = merged.hasExpiry || views[i].hasExpiry
	}
	merged.slots, merged.liveCount = len(merged.recs), uint16(len(merged.recs))
	merged.computeAttrs(s.folder.pager.indexOpts.Flags)
	if s.folder.pageWriter.write(qu.id, &merged) != nil {
		return
	}

	s.owner.Lock()
	defer s.owner.Unlock()
	if slices.ContainsFunc(run, func(c *chunk) bool { return !s.isUntouchedOnDisk(c) }) {
		merged.releaseExtent()
		return
	}
	s.replaceChunks(qu, run, &merged)
}

func (s *Store) replaceChunks(qu *queue, run []*chunk, v *chunkView) {
	start := qu.search(v.first)
	for _, c := range run {
		s.releaseChunk(qu, c)
	}
	qu.chunks = slices.Replace(qu.chunks, start, start+len(run), &chunk{
		first:        v.first,
		usage:        v.usage,
		attrs:        v.attrs,
		commonAttrs:  v.commonAttrs,
		headExpiryMs: v.recs[0].expiryMs,
		hasExpiry:    v.hasExpiry,
		file:         v.file,
		extentAt:     v.extentAt,
		size:         v.size,
		slots:        v.liveCount,
		liveCount:    v.liveCount,
		storedCount:  v.storedCount,
		sealed:       true,
	})
	qu.pagedOutChunks++
	s.pagedOutChunks++

	if qu.lastFoundIndex > start {
		qu.lastFoundIndex = max(start, qu.lastFoundIndex-len(run)+1)
	}
}
