package dispatch

import (
	"iter"

	"warren/mq"
)

// span is the range first..last. Some of its seqs may have been removed.
type span struct{ first, last mq.Seq }

const (
	// blockSpans is the number of spans in a block (4 KiB).
	blockSpans = 256
	// spansKept is the capacity that an empty list retains.
	spansKept = 16
)

// spans is a queue of ascending spans. It is stored in blocks, so growing copies nothing and shrinking frees
// memory. A span takes 16 bytes, which is the worst-case cost per message, when adjacent messages always
// differ in rank.
type spans struct {
	blocks [][]span // a block is empty only if it is the only one
	head   int      // index of the first span in the first block
}

func (r *spans) push(x span) {
	if n := len(r.blocks); n == 0 || len(r.blocks[n-1]) == blockSpans {
		r.blocks = append(r.blocks, nil)
	}
	b := &r.blocks[len(r.blocks)-1]
	*b = append(*b, x)
}

func (r *spans) first() *span {
	if len(r.blocks) == 0 || len(r.blocks[0]) == 0 {
		return nil
	}
	return &r.blocks[0][r.head]
}

func (r *spans) last() *span {
	if r.first() == nil {
		return nil
	}
	b := r.blocks[len(r.blocks)-1]
	return &b[len(b)-1]
}

// all yields the spans in order.
func (r *spans) all() iter.Seq[span] {
	return func(yield func(span) bool) {
		from := r.head
		for _, block := range r.blocks {
			for _, x := range block[from:] {
				if !yield(x) {
					return
				}
			}
			from = 0
		}
	}
}

// advance removes the first seq from the first span.
func (r *spans) advance() {
	x := r.first()
	x.first++
	if x.first > x.last {
		r.pop()
	}
}

func (r *spans) pop() {
	r.head++
	switch {
	case r.head < len(r.blocks[0]):
	case len(r.blocks) == 1:
		r.clear()
	default:
		r.head, r.blocks[0] = 0, nil
		r.blocks = r.blocks[1:]
	}
}

// clear removes all spans. It keeps a small block for reuse.
func (r *spans) clear() {
	if len(r.blocks) != 1 || cap(r.blocks[0]) > spansKept {
		*r = spans{}
		return
	}
	r.blocks[0], r.head = r.blocks[0][:0], 0
}
