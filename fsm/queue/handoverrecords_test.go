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
		usesSets := rapid.Bool().Draw(t, "sets")
		for seq := mq.Seq(1 << 20); usesSets && len(model) < singleRecordsMax-20; seq++ {
			model[seq] = Handover{Queue: 1, Seq: seq}
			q.putHandover(model[seq])
		}
		seqs := rapid.Map(rapid.IntRange(1, 3<<recordPageBits), func(n int) mq.Seq { return mq.Seq(n) })
		for turn := range uint64(100) {
			first := seqs.Draw(t, "first")
			if q.HasHandovers() && rapid.IntRange(0, 4).Draw(t, "step") == 4 {
				last := first + seqs.Draw(t, "count") - 1
				q.forgetHandovers(first, last)
				maps.DeleteFunc(model, func(seq mq.Seq, _ Handover) bool { return first <= seq && seq <= last })
				continue
			}
			if usesSets {
				turn = 0 // the members of a set share it
			}
			address := rapid.SampledFrom([][]byte{nil, {1}, {2}, {3}, {4}, {5}}).Draw(t, "address")
			model[first] = Handover{Queue: 1, Seq: first, Ticket: Ticket(rapid.IntRange(0, 2).Draw(t, "ticket")), Address: address, Turn: turn}
			q.putHandover(model[first])
		}
		var want []Handover
		var sum uint64
		for _, seq := range slices.Sorted(maps.Keys(model)) {
			h := model[seq]
			want, sum = append(want, h), sum+h.digest()
			if got, _ := q.Handover(seq); seq < 1<<20 && !reflect.DeepEqual(got, h) {
				t.Fatalf("Handover(%d) = %v, want %v", seq, got, h)
			}
		}
		if got := slices.Collect(q.Handovers()); !reflect.DeepEqual(got, want) {
			t.Fatalf("Handovers() = %v, want %v", got, want)
		}
		if q.HasHandovers() != (len(want) > 0) || q.HasHandovers() && q.extra.handovers.sum != sum {
			t.Fatal("the count or the sum of the records is wrong")
		}
	})
}
