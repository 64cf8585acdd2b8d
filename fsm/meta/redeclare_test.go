package meta

import (
	"testing"
)

func TestRedeclareCancelsPendingDelete(t *testing.T) {
	l := newLog(t)
	id := l.mustApply(durableQueue("q")).Value.(Declared).Queue.ID
	newDeleteOp := func() Op { return olderDeletion(l.state.View().QueueByID(id)) }
	for range 2 { // the first deletion has Redeclared 0, and so uses the older opcode
		staleDelete := newDeleteOp()
		if r := l.mustApply(QueueRedeclare{ID: id}); r.Value != true {
			t.Fatalf("QueueRedeclare = %v, want true", r.Value)
		}
		if r := l.mustApply(staleDelete); r.Value != false {
			t.Fatal("a deletion decided before the redeclaration took effect")
		}
	}
	if r := l.mustApply(newDeleteOp()); r.Value != true {
		t.Error("a deletion decided after the redeclaration had no effect")
	}
	if r := l.mustApply(QueueRedeclare{ID: id}); r.Value != false {
		t.Error("a deleted queue was redeclared")
	}
}

func TestSnapshotVersionWithRedeclare(t *testing.T) {
	l := newLog(t)
	id := l.mustApply(durableQueue("q")).Value.(Declared).Queue.ID
	if version := l.state.AppendTo(nil)[1]; version != snapshotVersion {
		t.Errorf("a snapshot without redeclarations has version %d, want snapshotVersion", version)
	}
	l.mustApply(QueueRedeclare{ID: id})
	l.mustApply(PolicySet{Policy{VHost: "/", Name: "p", Pattern: "q", ApplyTo: ApplyToAll}})
	want, restored := l.state.View().QueueByID(id).Redeclared, New()
	if err := restored.Restore(l.state.AppendTo(nil)); err != nil {
		t.Fatal(err)
	}
	if got := restored.View().Queue("/", "q").Redeclared; got != want || want == 0 || restored.Hash() != l.state.Hash() {
		t.Errorf("the restored queue was redeclared at %d, want %d", got, want)
	}
}

// olderDeletion returns the operation with which the leader of an older release deleted q.
func olderDeletion(q *Queue) Op { return QueueDeleteIf{q.location(), q.expiresMs(), q.Redeclared} }
