package segment

import (
	"fmt"
	"io"
)

// CheckFile verifies that f has the header of the segment with this id, and at least bytes bytes. It is for
// files received from elsewhere. Corruption after the header is detected when a message is read.
func CheckFile(f io.ReaderAt, bytes int64, id string) error {
	var head [fileHeaderBytes]byte
	if n, err := f.ReadAt(head[:], 0); n < len(head) {
		return fmt.Errorf("%w: no head of a segment: %w", ErrDamaged, err)
	}
	var last [1]byte
	if n, err := f.ReadAt(last[:], bytes-1); n < len(last) {
		return fmt.Errorf("%w: a segment of fewer than %d bytes: %w", ErrDamaged, bytes, err)
	}
	return checkFileHeader(head[:], id)
}
