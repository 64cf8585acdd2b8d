package container

import (
	"os"
	"path/filepath"
	"testing"
)

func TestLockedPIDFileNotReplaced(t *testing.T) {
	path := filepath.Join(t.TempDir(), "rabbit.pid")
	if err := os.WriteFile(path, []byte("1"), 0o644); err != nil { // left by a crash
		t.Fatal(err)
	}
	removeFirst, err := writePID(path)
	if err != nil {
		t.Fatal(err)
	}
	removeSecond, err := writePID(path)
	removeSecond()
	if err == nil || !exists(path) {
		t.Errorf("second writePID: err = %v, file exists = %v; want an error and true", err, exists(path))
	}
	removeFirst()
	if exists(path) {
		t.Error("the PID file was not removed")
	}
}
