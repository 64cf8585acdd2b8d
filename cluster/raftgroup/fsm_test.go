package raftgroup

import (
	"reflect"
	"testing"
	"time"

	"github.com/hashicorp/raft"

	"warren/internal/buffer"
	"warren/internal/simtime"
)

// batchRecorder is a Machine that records batch sizes, and returns each entry's index as its result.
type batchRecorder struct {
	Machine
	sizes []int
}

func (m *batchRecorder) Apply(batch []Entry) (results []any) {
	m.sizes = append(m.sizes, len(batch))
	for _, e := range batch {
		results = append(results, e.Index)
	}
	return results
}

func TestApplySinglyWhileHookBlocks(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		m := &batchRecorder{}
		f := &fsm{machine: m, onApplied: func(int, *raft.Log) {}, memoryOf: func(*raft.Log) *buffer.Shared { return nil }}
		f.beforeApply = func() {
			if len(m.sizes) < 2 {
				time.Sleep(time.Second)
			}
		}
		logs := []*raft.Log{{Index: 1}}
		for index := uint64(2); index <= 6; index++ {
			logs = append(logs, &raft.Log{Index: index, Data: []byte{1}})
		}
		results := f.ApplyBatch(logs)
		if want := []any{nil, uint64(2), uint64(3), uint64(4), uint64(5), uint64(6)}; !reflect.DeepEqual(results, want) {
			t.Errorf("results are %v, want %v", results, want)
		}
		if want := []int{1, 1, 3}; !reflect.DeepEqual(m.sizes, want) {
			t.Errorf("batches have %v entries, want %v", m.sizes, want)
		}
	})
}
