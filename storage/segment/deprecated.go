package segment

// Away is the former name of PagedOutSize.
//
// Deprecated: Use PagedOutSize.
func (s *Store) Away(q, seq uint64) (bodyBytes int, pagedOut bool) { return s.PagedOutSize(q, seq) }

// Hurry is the former name of CancelWaits.
//
// Deprecated: Use CancelWaits.
func (f *Folder) Hurry() { f.CancelWaits() }

// Glance is the former name of PeekNoTouch.
//
// Deprecated: Use PeekNoTouch.
func (s *Store) Glance(q, seq uint64) (Record, bool) { return s.PeekNoTouch(q, seq) }

// Look is the former name of UncachedRead.
//
// Deprecated: Use UncachedRead.
type Look = UncachedRead

// Look is the former name of UncachedRead.
//
// Deprecated: Use UncachedRead.
func (s *Store) Look(q, seq uint64, back bool) (l *UncachedRead, at uint64, ok bool) {
	return s.UncachedRead(q, seq, back)
}

// Look is the former name of UncachedRead.
//
// Deprecated: Use UncachedRead.
func (v *View) Look(q, seq uint64) (l *UncachedRead, at uint64, ok bool) {
	return v.UncachedRead(q, seq)
}

// Forget is the former name of ReleaseBefore.
//
// Deprecated: Use ReleaseBefore.
func (v *View) Forget(q, seq uint64) { v.ReleaseBefore(q, seq) }

// Mark is the former name of FlagsAndPriority.
//
// Deprecated: Use FlagsAndPriority.
func (s *Store) Mark(q, seq uint64) (flags, prio uint8, ok bool) { return s.FlagsAndPriority(q, seq) }

// Here is the former name of ResidentOrPrefetch.
//
// Deprecated: Use ResidentOrPrefetch.
func (s *Store) Here(q, seq uint64) bool { return s.ResidentOrPrefetch(q, seq) }

// Sense is the former name of IndexOptions.
//
// Deprecated: Use IndexOptions.
type Sense = IndexOptions

// Hurry is the former name of CancelWaits.
//
// Deprecated: Use CancelWaits.
func (p *Pager) Hurry() { p.CancelWaits() }

// Ease is the former name of WaitForPageOut.
//
// Deprecated: Use WaitForPageOut.
func (f *Folder) Ease() { f.WaitForPageOut() }
