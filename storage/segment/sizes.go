package segment

import "iter"

// Sizes iterates over the queues that have live messages, with the result of Bytes for each.
func (s *Store) Sizes() iter.Seq2[uint64, int64] {
	return func(yield func(q uint64, bytes int64) bool) {
		for id, qu := range s.queues {
			bytes := qu.usage.bytes - qu.kept.bytes
			if bytes > 0 && !yield(id, bytes) {
				return
			}
		}
	}
}
