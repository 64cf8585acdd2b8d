//go:build amd64 || arm64

package vfs

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
	"testing"
)

// A second attempt might succeed, although the kernel has lost earlier data.
func TestLongWriteReportsItsOwnError(t *testing.T) {
	full, err := os.OpenFile("/dev/full", os.O_WRONLY, 0)
	if err != nil {
		t.Skip(err)
	}
	defer full.Close()

	if _, err := (&osFile{File: full}).writeLong(make([]byte, longWriteBytes), 0); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("writeLong = %v, want ENOSPC", err)
	}
}

func TestLongWriteIsLeftToTheCallerWhileTheFileMustNotYield(t *testing.T) {
	f, err := OS{}.Create(filepath.Join(t.TempDir(), "file"))
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()

	for mayYield, want := range map[bool]int{true: longWriteBytes, false: 0} {
		f.(Yielder).YieldOnlyWhile(func() bool { return mayYield })
		if got, err := f.(*osFile).writeLong(make([]byte, longWriteBytes), 0); got != want || err != nil {
			t.Errorf("with mayYield %t, writeLong = %d, %v; want %d", mayYield, got, err, want)
		}
	}
}
