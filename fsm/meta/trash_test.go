package meta

import (
	"reflect"
	"slices"
	"testing"

	"warren/mq"
)

func newLogWithTrash(t *testing.T) *testLog {
	l := newLog(t)
	l.apply(SetTrashRetention(DefaultTrashRetentionMs))
	return l
}

// trashQueue declares and deletes a queue, and returns its entry.
func (l *testLog) trashQueue(name string) *TrashEntry {
	q := l.mustApply(durableQueue(name)).Value.(Declared).Queue
	l.mustApply(QueueDelete{VHost: "/", Name: name})
	return l.state.View().DeletionOf(q.ID)
}

func TestTrashOpsRoundTrip(t *testing.T) {
	ops := []Op{Unrecoverable{1}, TrashClaim{2, true, 3}, TrashUndo{4, "to"}, TrashStop{7}, TrashAddBindings{8, []Binding{{VHost: "v", Source: "x", Destination: "q"}}}, TrashErase{5, true, false}, TrashAmend{6, "ann", true}}
	if got, err := ParseOps(AppendOps(nil, ops...)); err != nil || !reflect.DeepEqual(got, ops) {
		t.Errorf("got %v, %v, want %v", got, err, ops)
	}
}

func TestUnrecoverableCoversOnlyItsOwnRequest(t *testing.T) {
	l := newLogWithTrash(t)
	l.apply(durableQueue("kept"), durableQueue("erased"))
	l.apply(QueueDelete{VHost: "/", Name: "kept"}, QueueDelete{VHost: "/", Name: "erased"}, Unrecoverable{Count: 1})

	if entries := slices.Collect(l.state.View().Trash()); len(entries) != 1 || entries[0].Name != "kept" {
		t.Errorf("the trash has %+v", entries)
	}
}

func TestExpiryThatWasDecidedBeforeAnUndoSparesIt(t *testing.T) {
	l := newLogWithTrash(t)
	e := l.trashQueue("q")
	l.apply(append(e.Definitions(), TrashUndo{ID: e.ID}, TrashErase{ID: e.ID, SparesUndo: true})...)

	if v := l.state.View(); v.TrashEntry(e.ID) == nil || !v.IsUndoing(v.TrashEntry(e.ID)) {
		t.Error("the entry is erased, or not being undone")
	}
}

func TestClaimRecreatesNothingInANewVHostWithTheOldName(t *testing.T) {
	l := newLogWithTrash(t)
	e := l.trashQueue("q")
	l.apply(VHostDelete{Name: "/"}, VHostPut{Name: "/"})

	results, _ := l.apply(TrashClaim{ID: e.ID, Count: 1}, e.Definitions()[0])
	if results[0].Err == nil || results[0].Err.Code != mq.PreconditionFailed || l.state.View().Queue("/", "q") != nil {
		t.Errorf("the claim has the result %v", results[0].Err)
	}
}

func TestSnapshotsAndStandbysHaveTheTrash(t *testing.T) {
	l := newLogWithTrash(t)
	e := l.trashQueue("q")
	before := l.state.View()

	standby := newSite(t, "other")
	v := copyDefinitions(t, standby, DefinitionChanges(standby.View(), before), before)
	if got := v.DeletionOf(e.Queues[0].ID); !reflect.DeepEqual(got, e) || v.TrashRetentionMs() == 0 {
		t.Fatalf("the standby has %+v, want %+v", got, e)
	}

	l.mustApply(TrashErase{ID: e.ID})
	v = copyDefinitions(t, standby, DefinitionChanges(before, l.state.View()), l.state.View())
	if v.TrashLen() != 0 || v.DeletionOf(e.Queues[0].ID) != nil {
		t.Error("the standby has an erased entry")
	}
}
