package amqp

import (
	"testing"

	"warren/mq"
)

// Memory is allocated in proportion to the bytes received, and copying is bounded.
func TestGrowBoundsCapacityAndCopying(t *testing.T) {
	const total = 128 << 20
	for _, frame := range []int{4088, 65528, 128 << 10, 131064} { // usually 8 bytes less than frame_max
		c, payload := mq.NewContent("", "q", []byte{0, 0}, initialBodyBytesMax), make([]byte, frame)
		maxCopied, before := 0, cap(c)
		for missing := uint64(total); missing > 0; {
			have, piece := len(c), min(frame, int(missing))
			if c = grow(c, piece, missing); cap(c) != before {
				maxCopied, before = max(maxCopied, have), cap(c)
			}
			if cap(c) > max(2*initialBodyBytesMax, fullAllocDivisor*(have+piece)) {
				t.Fatalf("capacity = %d after %d bytes were received", cap(c), have+piece)
			}
			c = append(c, payload[:piece]...)
			missing -= uint64(piece)
		}
		if cap(c) != len(c) {
			t.Errorf("frames of %d: unused capacity = %d, want 0", frame, cap(c)-len(c))
		}
		if maxCopied > total/fullAllocDivisor+initialBodyBytesMax {
			t.Errorf("frames of %d: %d bytes were copied at once", frame, maxCopied)
		}
	}
}
