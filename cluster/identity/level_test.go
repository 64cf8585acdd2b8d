package identity

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
)

func mustRecordLevel(t *testing.T, dir string, level int) {
	t.Helper()
	if err := (&Identity{Dir: dir}).RecordLevel(level); err != nil {
		t.Fatal(err)
	}
}

func TestCheckLevelRejectsNewerLevel(t *testing.T) {
	dir := t.TempDir()
	mustRecordLevel(t, dir, 7)
	if err := Check(dir, Levels{Oldest: 6, Newest: 7}); err != nil {
		t.Errorf("CheckLevel(7): %v", err)
	}
	if err := Check(dir, Levels{Oldest: 5, Newest: 6}); err == nil || !strings.Contains(err.Error(), dir) || !strings.Contains(err.Error(), "run a newer version of Warren") {
		t.Errorf("CheckLevel(6): %v", err)
	}
}

func TestCheckLevelIgnoresCorruptFile(t *testing.T) {
	dir := t.TempDir()
	mustRecordLevel(t, dir, 4)
	path := filepath.Join(dir, levelFile)
	intact, err := os.ReadFile(path)
	if err != nil {
		t.Fatal(err)
	}
	for bit := range 8 * len(intact) {
		b := append([]byte(nil), intact...)
		b[bit/8] ^= 1 << (bit % 8)
		if err := os.WriteFile(path, b, 0o600); err != nil {
			t.Fatal(err)
		}
		if err := Check(dir, Levels{Oldest: 2, Newest: 3}); err != nil {
			t.Errorf("file content %q: CheckLevel = %v", b, err)
		}
	}
}
