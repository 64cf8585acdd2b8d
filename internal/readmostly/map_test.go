package readmostly

import (
	"fmt"
	"testing"
)

func TestChangesLeaveSnapshotsAlone(t *testing.T) {
	var m Map[string, int]
	m.Delete("a")
	m.Set("a", 1)
	beforeSet := m.Snapshot()
	m.Set("b", 2)
	beforeDelete := m.Snapshot()
	m.Delete("a")
	got := fmt.Sprint(beforeSet, beforeDelete, m.Get("a"), m.Get("b"))
	if want := "map[a:1] map[a:1 b:2] 0 2"; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
