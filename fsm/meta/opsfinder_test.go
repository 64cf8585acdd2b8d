package meta

import (
	"fmt"
	"testing"
)

func TestOpsFinderLocatesOperationsWithoutDecoding(t *testing.T) {
	var ops []Op
	for i := range 200 {
		ops = append(ops, SettingDelete{Name: fmt.Sprint(i)})
	}
	quoted := SettingDelete{Name: "only inside another operation"}
	ops[3] = SettingDelete{Name: string(AppendOps(nil, quoted))}
	entry := AppendEntry(nil, 300, 1<<40, ops...)
	find := OpsFinder(ops[150:152])
	if got := find(entry); got != 150 {
		t.Errorf("found the operations at %d, want 150", got)
	}
	if got := OpsFinder([]Op{quoted})(entry); got != -1 {
		t.Errorf("found a name as operation %d", got)
	}
	if allocs := testing.AllocsPerRun(100, func() { find(entry) }); allocs > 20 {
		t.Errorf("a search of %d operations takes %v allocations", len(ops), allocs)
	}
}
