package shard

import (
	"testing"

	"warren/mq"
)

func TestTotalCountsOnlyPresentMessages(t *testing.T) {
	w := newBodySizes()
	for seq := mq.Seq(1); seq <= 1000; seq++ {
		w.Add(seq, int64(seq%3))
		w.Add(seq, 99) // ignored: already added
	}
	w.Remove(100, 899)
	w.Remove(100, 899)
	w.Remove(5000, 1<<40)
	var want int64
	for seq := int64(1); seq <= 1000; seq++ {
		if seq < 100 || seq > 899 {
			want += seq % 3
		}
	}
	if w.totalBytes != want || w.sizeOf(99) != 0 || w.sizeOf(98) != 2 || w.sizeOf(500) != 0 || len(w.blocks) != 2 {
		t.Errorf("total %d, want %d; %d blocks", w.totalBytes, want, len(w.blocks))
	}
	w.Remove(1, 1000)
	if w.totalBytes != 0 || len(w.blocks) != 0 {
		t.Errorf("%d bytes in %d blocks are left", w.totalBytes, len(w.blocks))
	}
}

func TestHeldCountsCheckedOutMessages(t *testing.T) {
	w := newBodySizes()
	wantHeldBytes := func(want int64) {
		t.Helper()
		if w.heldBytes != want {
			t.Fatalf("%d bytes are checked out, want %d", w.heldBytes, want)
		}
	}
	w.setHeld(1, true)
	wantHeldBytes(0) // the message's size is not known yet
	w.Add(1, 10)
	w.Add(2, 20)
	wantHeldBytes(10)
	w.setHeld(2, true)
	w.setHeld(2, true)
	wantHeldBytes(30)
	w.setHeld(1, false)
	wantHeldBytes(20)
	w.Remove(1, 2) // the messages are settled first, and checked in afterwards
	wantHeldBytes(0)
	w.setHeld(2, false)
	wantHeldBytes(0)
	if len(w.blocks) != 0 {
		t.Errorf("%d blocks are left, want 0", len(w.blocks))
	}
}
