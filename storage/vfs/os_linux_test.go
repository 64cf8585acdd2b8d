package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestBlockBytesPrefersFragmentSize(t *testing.T) {
	if got := blockBytes(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096}); got != 4096 {
		t.Errorf("blockBytes with Frsize = %d, want 4096", got)
	}
	if got := blockBytes(&unix.Statfs_t{Bsize: 4096}); got != 4096 {
		t.Errorf("blockBytes without Frsize = %d, want 4096", got)
	}
}
