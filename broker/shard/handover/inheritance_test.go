package handover

import (
	"testing"

	"warren/fsm/queue"
	"warren/internal/simtime"
	"warren/mq"
)

func TestInheritedListsSkipWhatArrivedUnlessTheyAreLast(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const n = 3 * blockEntries
		c := New(Options{})
		c.stopped = true // no goroutine is needed
		defer c.Stop()
		p := &path{source: c.newSource(9), queues: []mq.QueueID{1, 2}, lists: map[*list]int{}}
		in := inheritance{sender: c}
		for i := range n {
			in.add(entry{path: p, seq: mq.Seq(i + 1), ticket: queue.Ticket(i + 1)})
		}
		first, last := c.lists[1], c.lists[2]
		first.arrived, last.arrived = n-1, n
		for range 3 {
			first.skipArrivedBlock()
		}
		if first.entries.count != blockEntries || p.lists[first] != blockEntries {
			t.Errorf("%d entries remain, and %d are counted, want the last block", first.entries.count, p.lists[first])
		}
		for range blockEntries {
			last.entries.pop()
		}
		if last.skipArrivedBlock() {
			t.Error("a list has skipped entries that no other list would end")
		}
	})
}
