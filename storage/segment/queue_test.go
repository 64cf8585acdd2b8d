package segment

import (
	"testing"

	"warren/internal/costtest"
)

func TestRemoveAfterFirstChunkIsLinear(t *testing.T) {
	costtest.Linear(t, 64_000, func(n int) func() {
		first, other := new(chunk), new(chunk)
		q := &queue{chunks: []*chunk{first}}
		for range n {
			q.chunks = append(q.chunks, other)
		}
		return func() {
			for range n {
				q.removeChunk(1)
			}
			if len(q.chunks) != 1 || q.chunks[0] != first {
				t.Fatalf("%d chunks remain, want only the first", len(q.chunks))
			}
		}
	})
}
