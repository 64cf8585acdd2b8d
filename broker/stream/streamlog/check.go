package streamlog

import (
	"fmt"
	"io"

	"warren/mq/chunk"
	"warren/storage/snapshot"
)

// CheckFile checks the head and the length of a segment for an incoming snapshot. It reads no chunk,
// so the time to catch up does not grow with the segments that a follower already has. See also Verifier.
func CheckFile(f io.ReaderAt, bytes int64, id string) error {
	if n, err := f.ReadAt(make([]byte, 1), bytes-1); n == 0 {
		return fmt.Errorf("%w: segment %s has fewer than %d bytes: %w", chunk.ErrDamaged, id, bytes, err)
	}
	return chunk.CheckSegment(f, int64(chunk.SegmentHeadBytes), id)
}

// Verifier returns the verifier that checks every chunk copied during a snapshot transfer.
func (r *Replica) Verifier() snapshot.Verifier {
	return snapshot.Verifier{Check: chunk.CheckSegment, Damaged: r.onDamage}
}
