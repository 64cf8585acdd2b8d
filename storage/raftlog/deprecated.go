package raftlog

// WholeFrom is the former name of ContiguousFrom.
//
// Deprecated: Use ContiguousFrom.
func (b *Bolt) WholeFrom() (uint64, error) { return b.ContiguousFrom() }

// WholeFrom is the former name of ContiguousFrom.
//
// Deprecated: Use ContiguousFrom.
func (g *GroupLog) WholeFrom() (uint64, error) { return g.ContiguousFrom() }

// Reach is the former name of LastIndexWithin.
//
// Deprecated: Use LastIndexWithin.
func (g *GroupLog) Reach(after, to uint64, bytes int64) uint64 {
	return g.LastIndexWithin(after, to, bytes)
}

// Newest is the former name of CountNewestWithin.
//
// Deprecated: Use CountNewestWithin.
func (g *GroupLog) Newest(bytes int64, limit int) (count uint64) {
	return g.CountNewestWithin(bytes, limit)
}

// Flaw is the former name of CorruptionErr.
//
// Deprecated: Use CorruptionErr.
func (g *GroupLog) Flaw() error { return g.CorruptionErr() }

// Young is the former name of RecentEntryCount.
//
// Deprecated: Use RecentEntryCount.
func (g *GroupLog) Young() (count uint64) { return g.RecentEntryCount() }
