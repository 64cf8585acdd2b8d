package segment

// A log can be truncated only after a snapshot has written the bodies that are only in memory. The space for
// them must stay free, or a full disk could never be emptied.

// Unsaved returns the disk space that the bodies need that are only in memory. A body that several queues
// share is written once for each.
func (p *Pager) Unsaved() (bytes int64) {
	p.mu.Lock()
	defer p.mu.Unlock()
	for _, s := range p.stores {
		bytes += s.unsavedBytes.Load()
	}
	return bytes
}

// Unsaved returns the folder's part of Pager.Unsaved.
func (f *Folder) Unsaved() (bytes int64) {
	for _, s := range f.stores() {
		bytes += s.unsavedBytes.Load()
	}
	return bytes
}

// countUnsaved updates Store.unsavedBytes after a change of a chunk's messages or extent.
func (s *Store) countUnsaved(c *chunk) {
	if !s.isSaved || c.mem == nil {
		return
	}
	bytes := int64(0)
	if c.file == nil {
		bytes = c.usage.bytes + int64(c.liveCount)*indexEntryBytes
	}
	s.unsavedBytes.Add(bytes - c.mem.unsavedBytes)
	c.mem.unsavedBytes = bytes
}

// SealTails ends the chunks that are being filled, except small ones. Each snapshot writes such a chunk again
// if it has grown, so frequent snapshots would otherwise use more space than they free.
func (f *Folder) SealTails() {
	bytesMin := max(1, f.pager.chunkBytes/64)
	for _, s := range f.stores() {
		s.owner.Lock()
		for _, qu := range s.queues {
			c := qu.tail()
			if c != nil && c.usage.bytes >= bytesMin {
				c.sealed = true
			}
		}
		s.owner.Unlock()
	}
}
