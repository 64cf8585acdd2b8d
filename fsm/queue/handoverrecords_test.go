package queue

import (
	"maps"
	"reflect"
	"slices"
	"testing"

	"pgregory.net/rapid"

	"warren/mq"
)

func TestHandoverRecordsMatchMap(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		q, model := &Queue{id: 1}, map[mq.Seq]Handover{}
		seqs := rapid.Map(rapid.IntRange(1, 3<<recordPageBits), func(n int) mq.Seq { return mq.Seq(n) })
		for range 60 {
			first := seqs.Draw(t, "first")
			if q.HasHandovers() && rapid.IntRange(0, 4).Draw(t, "step") == 4 {
				last := first + seqs.Draw(t, "count") - 1
				q.forgetHandovers(first, last)
				maps.DeleteFunc(model, func(seq mq.Seq, _ Handover) bool { return first <= seq && seq <= last })
				continue
			}
			address := rapid.SampledFrom([][]byte{nil, {1}, {2}}).Draw(t, "address")
			offset, kind := rapid.Uint64Range(0, 1).Draw(t, "offset"), rapid.IntRange(0, 2).Draw(t, "kind")
			for i := range rapid.IntRange(1, 20).Draw(t, "neighbours") {
				h := Handover{Queue: 1, Seq: first + mq.Seq(i), Address: address}
				switch kind {
				case 1:
					h.Ticket = Ticket(uint64(h.Seq) + offset)
				case 2:
					h.Turn = uint64(h.Seq) + offset
				}
				model[h.Seq] = h
				q.putHandover(h)
			}
		}
		var want []Handover
		var sum uint64
		for _, seq := range slices.Sorted(maps.Keys(model)) {
			h := model[seq]
			want, sum = append(want, h), sum+h.digest()
			got, _ := q.Handover(seq)
			if !reflect.DeepEqual(got, h) {
				t.Fatalf("Handover(%d) = %v, want %v", seq, got, h)
			}
		}
		if got := slices.Collect(q.Handovers()); !reflect.DeepEqual(got, want) {
			t.Fatalf("Handovers() = %v, want %v", got, want)
		}
		if q.HasHandovers() != (len(want) > 0) || q.HasHandovers() && q.extra.handovers.sum != sum {
			t.Fatal("the count or the sum of the records is wrong")
		}

		s := New()
		restored := s.ensureQueue(1)
		for range 4 << recordPageBits {
			restored.push(&s.bitmaps)
		}
		encoded := q.appendHandovers(nil, snapshotVersion)
		if restored.restoreHandovers(encoded, snapshotVersion) == nil || !reflect.DeepEqual(slices.Collect(restored.Handovers()), want) {
			t.Fatal("a snapshot does not restore the records")
		}
		if !slices.Equal(restored.appendHandovers(nil, snapshotVersion), encoded) {
			t.Fatal("equal records have different snapshots")
		}
	})
}
