package amqp

import (
	"testing"

	"warren/internal/longtest"
	"warren/mq"
)

// Memory is allocated in proportion to the bytes received, and copying is bounded.
func TestGrowBoundsCapacityAndCopying(t *testing.T) {
	total := 128 << 20
	if !longtest.Enabled() {
		total = 32 << 20
	}
	for _, frame := range []int{4088, 65528, 128 << 10, 131064} { // usually 8 bytes less than frame_max
		c, payload := mq.NewContent("", "q", []byte{0, 0}, initialBodyBytesMax), make([]byte, frame)
		maxCopied, lastCap := 0, cap(c)
		for remaining := uint64(total); remaining > 0; {
			received, piece := len(c), min(frame, int(remaining))
			if c = growContent(c, piece, remaining); cap(c) != lastCap {
				maxCopied, lastCap = max(maxCopied, received), cap(c)
			}
			if cap(c) > max(2*initialBodyBytesMax, fullAllocDivisor*(received+piece)) {
				t.Fatalf("capacity = %d after %d bytes were received", cap(c), received+piece)
			}
			c = append(c, payload[:piece]...)
			remaining -= uint64(piece)
		}
		if cap(c) != len(c) {
			t.Errorf("frames of %d: unused capacity = %d, want 0", frame, cap(c)-len(c))
		}
		if maxCopied > total/fullAllocDivisor+initialBodyBytesMax {
			t.Errorf("frames of %d: %d bytes were copied at once", frame, maxCopied)
		}
	}
}
