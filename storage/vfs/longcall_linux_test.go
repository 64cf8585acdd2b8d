//go:build amd64 || arm64

package vfs

import (
	"errors"
	"os"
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
