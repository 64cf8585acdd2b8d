package raftlog

// deleteStep is the number of entries deleted per transaction. A concurrent store waits for one or two
// transactions, of a few milliseconds each.
const deleteStep = 2048

// DeleteRange deletes the entries first..last in steps: a prefix forwards, and a suffix backwards. A crash
// between two steps therefore leaves no gap, only extra entries at one end. That is safe: Raft deletes only a
// prefix that a snapshot covers or an uncommitted suffix, tolerates more of either, and deletes the rest
// later.
func (b *Bolt) DeleteRange(first, last uint64) error {
	b.tail.deleteRange(first, last) // before the file, so that the cache never serves a deleted entry
	begin, end, err := b.bounds()
	for backwards := last >= end; err == nil; begin, end, err = b.bounds() {
		from, to := max(begin, first), min(end, last)
		if to == 0 || from > to {
			return nil
		}
		if backwards {
			b.suffixDeleted.Store(true)
			from = max(from, to-min(to, deleteStep-1))
			last = from - 1
		} else {
			to = min(to, from+deleteStep-1)
			first = to + 1
		}
		if err := b.write("delete entries", func() error { return b.BoltStore.DeleteRange(from, to) }); err != nil {
			return err
		}
	}
	return err
}
