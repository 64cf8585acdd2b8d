package server

import (
	"context"
	"os"
	"syscall"
	"testing"

	"warren/internal/simtime"
)

// The loader of a position-independent executable relocates pages of the program, and then makes them
// read-only. Such pages look as if they could be discarded and read from the file again, which would undo the
// relocation.
func TestTrimHeapKeepsRelocatedPages(t *testing.T) {
	program, err := os.Open("/proc/self/exe")
	if err != nil {
		t.Skip(err)
	}
	defer program.Close()
	page, err := syscall.Mmap(int(program.Fd()), 0, os.Getpagesize(), syscall.PROT_READ|syscall.PROT_WRITE, syscall.MAP_PRIVATE)
	if err != nil {
		t.Fatal(err)
	}
	defer syscall.Munmap(page)
	page[0]++
	relocated := page[0]
	if err := syscall.Mprotect(page, syscall.PROT_READ); err != nil {
		t.Fatal(err)
	}
	simtime.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 5*trimInterval/2)
		defer cancel()
		trimHeap(ctx)
	})
	if page[0] != relocated {
		t.Error("the page has lost its relocation")
	}
}
