package shard

import (
	"reflect"
	"testing"
	"unsafe"

	"warren/broker/peer"
	"warren/fsm/queue"
	"warren/storage/segment"
)

func TestSnapshotRejectsCorruptState(t *testing.T) {
	s := newTestReplica(t)
	s.Apply([]peer.LogEntry{{Index: 1, Term: 1, Data: queue.AppendReserve(queue.AppendEntry(nil, 1, 1), 5, 10)}})
	if _, err := s.Snapshot(); err != nil {
		t.Fatal(err)
	}
	s.mu.Lock()
	count := reflect.ValueOf(s.state.Queue(5)).Elem().FieldByName("count")
	*(*uint64)(unsafe.Pointer(count.UnsafeAddr())) ^= 1 << 9 // simulate a bit flip
	s.mu.Unlock()
	if _, err := s.Snapshot(); err == nil || s.Damaged() == nil {
		t.Errorf("Snapshot error = %v, Damaged = %v, want both set", err, s.Damaged())
	}
}

var _ segment.Owner = bodyOwner{}
