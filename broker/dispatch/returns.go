package dispatch

import "warren/mq"

// returnHeap is a min-heap of requeued seqs. Entries may be stale; Queue.slots is authoritative.
type returnHeap []mq.Seq

func (h *returnHeap) push(seq mq.Seq) {
	*h = append(*h, seq)
	s := *h
	for i := len(s) - 1; i > 0; {
		parent := (i - 1) / 2
		if s[parent] <= s[i] {
			break
		}
		s[parent], s[i] = s[i], s[parent]
		i = parent
	}
}

func (h *returnHeap) pop() {
	s := *h
	n := len(s) - 1
	s[0] = s[n]
	s = s[:n]
	*h = s
	for i := 0; ; {
		child := 2*i + 1
		if child >= n {
			break
		}
		if child+1 < n && s[child+1] < s[child] {
			child++
		}
		if s[i] <= s[child] {
			break
		}
		s[i], s[child] = s[child], s[i]
		i = child
	}
	if n == 0 && cap(s) > slotsKept {
		*h = nil
	}
}
