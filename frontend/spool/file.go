package spool

import (
	"fmt"
	"log/slog"
	"sync/atomic"
	"time"

	"warren/internal/blockfile"
	"warren/internal/loglimit"
)

const (
	blockBytes = 64 << 10
	// warnInterval limits the warnings about a failing disk.
	warnInterval = time.Minute
)

// blockFile is the spool file, from which connections allocate blocks.
type blockFile struct {
	*blockfile.File
	log         *slog.Logger
	storedBytes atomic.Int64
	writes      atomic.Uint64
	warnings    loglimit.Limiter
}

func (f *blockFile) warnWriteFailure(err error) {
	if f.warnings.Due("", warnInterval) {
		f.log.Warn("failed to write the spool file; deliveries pause and transactions fail while their memory is full", "err", err)
	}
}

// backlog is one connection's bytes in a blockFile, in order. The zero value is empty.
type backlog struct {
	blocks []int
	start  int // the offset of the first byte within the first block
	end    int // the offset after the last byte within the last block
}

func (l *backlog) isEmpty() bool { return len(l.blocks) == 0 }

// append stores as much of b as the disk accepts, and returns the number of bytes stored.
func (l *backlog) append(f *blockFile, b []byte) (stored int) {
	for stored < len(b) {
		n, err := l.appendPiece(f, b[stored:])
		if err != nil {
			f.warnWriteFailure(err)
			break
		}
		stored += n
		f.writes.Add(1)
	}
	f.storedBytes.Add(int64(stored))
	return stored
}

// appendPiece stores the part of b that fits into the last block, or into a new one.
func (l *backlog) appendPiece(f *blockFile, b []byte) (int, error) {
	if !l.isEmpty() && l.end < blockBytes {
		b = b[:min(len(b), blockBytes-l.end)]
		if err := f.Write(b, l.blocks[len(l.blocks)-1], l.end); err != nil {
			return 0, err
		}
		l.end += len(b)
		return len(b), nil
	}
	block, err := f.Allocate()
	if err != nil {
		return 0, err
	}
	b = b[:min(len(b), blockBytes)]
	if err := f.Write(b, block, 0); err != nil {
		f.Release(block)
		return 0, err
	}
	l.blocks, l.end = append(l.blocks, block), len(b)
	return len(b), nil
}

// peek reads the first bytes into buf. The backlog must not be empty.
func (l *backlog) peek(f *blockFile, buf []byte) ([]byte, error) {
	buf = buf[:min(len(buf), l.firstBlockBytes())]
	if err := f.Read(buf, l.blocks[0], l.start); err != nil {
		return nil, fmt.Errorf("read spooled output: %w", err)
	}
	return buf, nil
}

func (l *backlog) firstBlockBytes() int {
	if len(l.blocks) == 1 {
		return l.end - l.start
	}
	return blockBytes - l.start
}

// discard drops n bytes of the first block.
func (l *backlog) discard(f *blockFile, n int) {
	f.storedBytes.Add(-int64(n))
	if l.start += n; l.firstBlockBytes() == 0 {
		f.Release(l.blocks[0])
		l.blocks, l.start = l.blocks[1:], 0
	}
}

func (l *backlog) clear(f *blockFile) {
	for !l.isEmpty() {
		l.discard(f, l.firstBlockBytes())
	}
}
