package raftlog

// deleteStep is how many entries a Bolt deletes in one transaction: whoever stores
// something meanwhile waits for one or two of them, some milliseconds each.
const deleteStep = 2048

// DeleteRange deletes the entries first..last, a step after the other: the
// beginning of a log from its first entry on, and its end from the last one back.
// So what a crash leaves between two steps has no gap. It only begins, or ends,
// earlier or later than it was to: Raft deletes a beginning that a snapshot
// stands for already, and an end that nobody has committed, can do with more of
// either, and deletes the rest when it comes to it again.
func (b *Bolt) DeleteRange(first, last uint64) error {
	b.tail.deleteRange(first, last) // before the file: an entry must not be found that is going
	begin, end, err := b.bounds()
	for backwards := last >= end; err == nil; begin, end, err = b.bounds() {
		from, to := max(begin, first), min(end, last)
		if to == 0 || from > to {
			return nil
		}
		if backwards {
			b.truncated.Store(true)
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
