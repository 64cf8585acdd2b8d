package spool

import (
	"errors"
	"fmt"
	"log/slog"
	"math/bits"
	"os"
	"sync"
	"sync/atomic"
	"time"
)

const (
	blockBytes = 64 << 10
	// truncateBlocks is how many free blocks at the end of the file are worth a truncation.
	truncateBlocks = 256
	// warnInterval limits the warnings about a failing disk.
	warnInterval = time.Minute
)

// blockFile is one file whose blocks connections borrow, so that any number of them needs one descriptor.
// It is never synced, and exists only while a block is in use.
type blockFile struct {
	path   string
	log    *slog.Logger
	stored atomic.Int64 // bytes

	mu     sync.Mutex
	file   *os.File // does not change while a block is in use
	used   []uint64 // a bit for each block; the last word is not zero
	free   int      // no earlier word of used has a free block
	blocks int      // the file's size
	warned time.Time
}

// allocate returns the lowest free block, so that the file shrinks as stalled clients leave.
func (f *blockFile) allocate() (block int, err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		if f.file, err = os.OpenFile(f.path, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600); err != nil {
			return 0, err
		}
	}
	for f.free < len(f.used) && ^f.used[f.free] == 0 {
		f.free++
	}
	if f.free == len(f.used) {
		f.used = append(f.used, 0)
	}
	bit := bits.TrailingZeros64(^f.used[f.free])
	f.used[f.free] |= 1 << bit
	block = 64*f.free + bit
	f.blocks = max(f.blocks, block+1)
	return block, nil
}

func (f *blockFile) release(block int) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.used[block/64] &^= 1 << (block % 64)
	for n := len(f.used); n > 0 && f.used[n-1] == 0; n-- {
		f.used = f.used[:n-1]
	}
	f.free = min(f.free, block/64, len(f.used))
	// A failure below leaves unused space in the file, until it is deleted or created again.
	switch needed := 64 * len(f.used); {
	case needed == 0:
		_ = errors.Join(f.file.Close(), os.Remove(f.path))
		f.file, f.blocks = nil, 0
	case needed+truncateBlocks <= f.blocks:
		_ = f.file.Truncate(int64(needed) * blockBytes)
		f.blocks = needed
	}
}

func (f *blockFile) removeIfUnused() {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.file == nil {
		_ = os.Remove(f.path) // usually there is none
	}
}

func (f *blockFile) warn(err error) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if time.Since(f.warned) >= warnInterval {
		f.warned = time.Now()
		f.log.Warn("failed to spool the output of a slow client; deliveries pause while memory is full", "err", err)
	}
}

// backlog is one connection's bytes in a blockFile, in order. The zero value is empty.
type backlog struct {
	blocks []int
	start  int // of the bytes, in the first block
	end    int // in the last block
}

func (l *backlog) isEmpty() bool { return len(l.blocks) == 0 }

// append stores as much of b as the disk takes, and returns that count.
func (l *backlog) append(f *blockFile, b []byte) (stored int) {
	for stored < len(b) {
		n, err := l.appendPiece(f, b[stored:])
		if err != nil {
			f.warn(err)
			break
		}
		stored += n
	}
	f.stored.Add(int64(stored))
	return stored
}

// appendPiece stores the part of b that fits into the last block, or into a new one.
func (l *backlog) appendPiece(f *blockFile, b []byte) (int, error) {
	if !l.isEmpty() && l.end < blockBytes {
		b = b[:min(len(b), blockBytes-l.end)]
		if _, err := f.file.WriteAt(b, offset(l.blocks[len(l.blocks)-1], l.end)); err != nil {
			return 0, err
		}
		l.end += len(b)
		return len(b), nil
	}
	block, err := f.allocate()
	if err != nil {
		return 0, err
	}
	b = b[:min(len(b), blockBytes)]
	if _, err := f.file.WriteAt(b, offset(block, 0)); err != nil {
		f.release(block)
		return 0, err
	}
	l.blocks, l.end = append(l.blocks, block), len(b)
	return len(b), nil
}

// peek reads the first bytes into buf. The backlog must not be empty.
func (l *backlog) peek(f *blockFile, buf []byte) ([]byte, error) {
	buf = buf[:min(len(buf), l.firstBytes())]
	if _, err := f.file.ReadAt(buf, offset(l.blocks[0], l.start)); err != nil {
		return nil, fmt.Errorf("read spooled output: %w", err)
	}
	return buf, nil
}

// firstBytes returns the number of bytes in the first block.
func (l *backlog) firstBytes() int {
	if len(l.blocks) == 1 {
		return l.end - l.start
	}
	return blockBytes - l.start
}

// discard drops n bytes of the first block.
func (l *backlog) discard(f *blockFile, n int) {
	f.stored.Add(-int64(n))
	if l.start += n; l.firstBytes() == 0 {
		f.release(l.blocks[0])
		l.blocks, l.start = l.blocks[1:], 0
	}
}

func (l *backlog) clear(f *blockFile) {
	for !l.isEmpty() {
		l.discard(f, l.firstBytes())
	}
}

func offset(block, within int) int64 { return int64(block)*blockBytes + int64(within) }
