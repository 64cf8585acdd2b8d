package vfs

import (
	"testing"

	"golang.org/x/sys/unix"
)

func TestBlockBytesPrefersFragmentSize(t *testing.T) {
	if got := blockBytes(&unix.Statfs_t{Bsize: 1 << 20, Frsize: 4096}); got != 4096 {
		t.Errorf("a disk that is best written by the MiB has blocks of %d bytes", got)
	}
	if got := blockBytes(&unix.Statfs_t{Bsize: 4096}); got != 4096 {
		t.Errorf("a disk that does not say has blocks of %d bytes", got)
	}
}
