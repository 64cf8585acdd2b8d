// Package blockfile keeps temporary data on disk instead of in memory.
package blockfile

import (
	"errors"
	"math/bits"
	"os"
	"sync"
)

// TruncateBlocks is the number of free blocks at the end of the file that triggers a truncation.
const TruncateBlocks = 256

// File is a file of fixed-size blocks, shared by any number of users through one descriptor. It is never
// synced, and exists only while a block is in use. It is safe for concurrent use.
type File struct {
	path       string
	blockBytes int

	mu            sync.Mutex
	file          *os.File // does not change while a block is in use
	usedBitmap    []uint64 // a bit for each block; the last word is not zero
	firstFreeWord int      // the words of usedBitmap before this index have no free block
	sizeBlocks    int
}

// New returns a File that is created at path when a block is needed.
func New(path string, blockBytes int) *File { return &File{path: path, blockBytes: blockBytes} }

// Allocate returns the lowest free block, so that the file shrinks as blocks are released.
func (f *File) Allocate() (block int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		if f.file, err = os.OpenFile(f.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return 0, err
		}
	}
	for f.firstFreeWord < len(f.usedBitmap) && ^f.usedBitmap[f.firstFreeWord] == 0 {
		f.firstFreeWord++
	}
	if f.firstFreeWord == len(f.usedBitmap) {
		f.usedBitmap = append(f.usedBitmap, 0)
	}
	bit := bits.TrailingZeros64(^f.usedBitmap[f.firstFreeWord])
	f.usedBitmap[f.firstFreeWord] |= 1 << bit
	block = 64*f.firstFreeWord + bit
	f.sizeBlocks = max(f.sizeBlocks, block+1)
	return block, nil
}

// Release frees a block. No read or write of it may be in progress.
func (f *File) Release(block int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.usedBitmap[block/64] &^= 1 << (block % 64)
	for n := len(f.usedBitmap); n > 0 && f.usedBitmap[n-1] == 0; n-- {
		f.usedBitmap = f.usedBitmap[:n-1]
	}
	f.firstFreeWord = min(f.firstFreeWord, block/64, len(f.usedBitmap))
	// Errors are ignored: a failure only leaves unused space in the file, until it is deleted or created
	// again.
	switch needed := 64 * len(f.usedBitmap); {
	case needed == 0:
		_ = errors.Join(f.file.Close(), os.Remove(f.path))
		f.file, f.sizeBlocks = nil, 0
	case needed+TruncateBlocks <= f.sizeBlocks:
		_ = f.file.Truncate(f.fileOffset(needed, 0))
		f.sizeBlocks = needed
	}
}

// RemoveIfUnused deletes the file that a crashed process has left.
func (f *File) RemoveIfUnused() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		_ = os.Remove(f.path) // usually there is none
	}
}

// Write stores b at an offset within an allocated block.
func (f *File) Write(b []byte, block, blockOffset int) error {
	_, err := f.file.WriteAt(b, f.fileOffset(block, blockOffset))
	return err
}

// Read fills b from an offset within an allocated block.
func (f *File) Read(b []byte, block, blockOffset int) error {
	_, err := f.file.ReadAt(b, f.fileOffset(block, blockOffset))
	return err
}

func (f *File) fileOffset(block, blockOffset int) int64 {
	return int64(block)*int64(f.blockBytes) + int64(blockOffset)
}
