package segment

// Walk passes the messages of one queue to f, from a seq on, until f returns false or they end. It holds one chunk at a
// time. open captures the chunk with the first message from a seq on, or returns nil. Walk loads and releases that chunk.
//
// Backups, standbys and relocations all read their messages this way, without the owner's lock.
func Walk(from uint64, open func(seq uint64) *UncachedRead, f func(seq uint64, r Record) (more bool)) error {
	for chunk := open(from); chunk != nil; chunk = open(from) {
		err := chunk.Load()
		chunk.Release()
		if err != nil {
			return err
		}

		first, last := chunk.Span()
		for seq := max(from, first); seq <= last; seq++ {
			if chunk.Has(seq) && !f(seq, chunk.Record(seq)) {
				return nil
			}
		}
		from = last + 1
	}
	return nil
}
