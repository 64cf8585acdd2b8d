package identity

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"testing"
)

func noError(t *testing.T, err error) {
	t.Helper()
	if err != nil {
		t.Fatal(err)
	}
}

// prepareReplacement returns a data directory with a node, a staged node and a saved plan.
func prepareReplacement(t *testing.T) (dir, oldID, newID string, plan *replacementPlan) {
	t.Helper()
	dir = t.TempDir()
	var ids []string
	for _, d := range []string{dir, filepath.Join(dir, StagingDir)} {
		i, err := Open(d)
		noError(t, err)
		ids = append(ids, i.Get().ID)
		noError(t, errors.Join(i.Close(), os.WriteFile(filepath.Join(d, "passes"), []byte(i.Get().ID), 0o600)))
	}
	noError(t, errors.Join(os.Mkdir(filepath.Join(dir, GroupsDir), 0o750), os.WriteFile(filepath.Join(dir, "operator.conf"), nil, 0o600)))
	plan = &replacementPlan{Previous: "old", Old: []string{FileName, "passes", GroupsDir}, New: []string{"passes", FileName}}
	noError(t, plan.save(dir))
	return dir, ids[0], ids[1], plan
}

// checkNode opens dir, and compares its id, the owner of its passes and the presence of its groups.
func checkNode(t *testing.T, dir, wantID string, wantGroups bool) {
	t.Helper()
	noError(t, Check(dir, Levels{Oldest: 1, Newest: 1}))
	i, err := Open(dir)
	noError(t, err)
	defer i.Close()
	passes, _ := os.ReadFile(filepath.Join(dir, "passes"))
	_, err = os.Stat(filepath.Join(dir, GroupsDir))
	if i.Get().ID != wantID || string(passes) != wantID || (err == nil) != wantGroups || IsBeingReplaced(dir) {
		t.Errorf("%s has id %s, the passes of %s and groups (%v), want %s", dir, i.Get().ID, passes, err, wantID)
	}
}

func TestReplacementSurvivesACrashAtEachRename(t *testing.T) {
	const renames = 5
	for crashAt := range 2 * renames { // before and after each rename
		dir, oldID, newID, plan := prepareReplacement(t)
		step := 0
		crashPoint := func() {
			if step++; step > crashAt {
				panic("crash")
			}
		}
		func() {
			defer func() { _ = recover() }()
			err := plan.complete(dir, func(from, to string) error {
				crashPoint()
				defer crashPoint()
				return os.Rename(from, to)
			})
			t.Errorf("step %d was not reached: %v", crashAt, err)
		}()
		checkNode(t, dir, newID, false)
		checkNode(t, filepath.Join(dir, PreviousDir, "old"), oldID, true)
		_, err := os.Stat(filepath.Join(dir, "operator.conf"))
		noError(t, err)
	}
}

func TestReplacementIsUndoneIfAFileCannotMove(t *testing.T) {
	dir, oldID, _, plan := prepareReplacement(t)
	err := plan.complete(dir, func(from, to string) error {
		if filepath.Base(from) == GroupsDir {
			return errors.New("it is a mount point")
		}
		return os.Rename(from, to)
	})
	if !errors.Is(err, ErrNotReplaced) || CountPrevious(dir) != 0 {
		t.Errorf("got %v, and %d directories", err, CountPrevious(dir))
	}
	checkNode(t, dir, oldID, true)
}

func TestReplaceDeletesOnlyOldEmptyDirectories(t *testing.T) {
	dir := t.TempDir()
	for _, name := range []string{"1", "2-empty", "3-empty/" + lockFileName, "4-empty", "5", "10-empty"} {
		noError(t, os.MkdirAll(filepath.Join(dir, PreviousDir, "0"+name), 0o750))
	}
	i, err := Open(dir)
	noError(t, err)
	defer i.Close()
	previous, err := i.Replace(Replacement{Empty: true})
	noError(t, err)
	entries, err := os.ReadDir(filepath.Dir(previous))
	noError(t, err)
	var got []string
	for _, e := range entries {
		got = append(got, e.Name())
	}
	if want := []string{"01", "03-empty", "04-empty", "05", filepath.Base(previous)}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
