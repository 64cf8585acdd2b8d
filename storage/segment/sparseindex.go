package segment

import (
	"bytes"
	"fmt"
	"hash/crc32"
	"sort"
)

const (
	// markInterval is the number of index entries between two marks.
	markInterval = 4
	// indexMarkBytes is the size of an indexMark.
	indexMarkBytes = 12
	// scratchBytesMax is the largest read that uses the reader goroutine's buffer.
	scratchBytesMax = 2 * readAheadBytes
)

// sparseIndex lets a part of an extent's index be read and verified without the rest. It is immutable.
type sparseIndex struct {
	file     *file // only identifies the extent, and holds no reference
	extentAt uint32
	marks    []indexMark // the last one is the end of the index
}

// indexMark describes the position before an index entry.
type indexMark struct {
	entry, slot uint16
	bodyOff     uint32 // in the extent
	sum         uint32 // CRC-32C of the preceding entries
}

func markCount(entries int) int { return (entries+markInterval-1)/markInterval + 1 }

// extentReader reads parts of an extent. It runs on the reader goroutine.
type extentReader struct {
	pager *Pager
	view  *chunkView
}

// read returns n bytes at offset off of the extent. They are valid until the next read.
func (r extentReader) read(off, n int64) ([]byte, error) {
	b := r.pager.readBuf
	if int64(cap(b)) < n {
		b = make([]byte, n)
	}
	if n <= scratchBytesMax {
		r.pager.readBuf = b
	}
	r.pager.stats.bytesIn.Add(uint64(n))
	return b[:n], r.view.readAt(b[:n], off)
}

func (r extentReader) damaged(slot int) error {
	c := r.view
	return fmt.Errorf("%w: %s at %d: message %d", ErrDamaged, c.file.name, int64(c.extentAt)*extentAlign, c.first+uint64(slot))
}

func (r extentReader) readSparseIndex(q uint64) (*sparseIndex, error) {
	b, err := r.read(0, int64(r.view.indexBytes()))
	if err != nil {
		return nil, err
	}
	entries, _, err := r.view.parseIndex(q, b)
	if err != nil {
		return nil, err
	}
	marks := make([]indexMark, 0, markCount(len(entries)/indexEntryBytes))
	at := indexMark{bodyOff: uint32(extentHeaderBytes + len(entries))}
	for ; len(entries) > 0; entries = entries[indexEntryBytes:] {
		e := parseIndexEntry(entries)
		if int64(at.bodyOff)+int64(e.bytes) > int64(r.view.size) {
			return nil, r.damaged(e.slot)
		}
		if at.entry%markInterval == 0 {
			at.slot = uint16(e.slot)
			marks = append(marks, at)
		}
		at.entry++
		at.bodyOff += e.bytes
		at.sum = crc32.Update(at.sum, castagnoli, entries[:indexEntryBytes])
	}
	at.slot = chunkSlots
	return &sparseIndex{file: r.view.file, extentAt: r.view.extentAt, marks: append(marks, at)}, nil
}

// locate returns the index entries of the live slots first..last, and the offset of the first body.
func (r extentReader) locate(index *sparseIndex, first, last int) (entries []indexEntry, bodyOff int64, err error) {
	marks := index.marks
	markAfter := func(slot int) int {
		return sort.Search(len(marks), func(i int) bool { return int(marks[i].slot) > slot })
	}
	from, to := marks[max(0, markAfter(first)-1)], marks[markAfter(last)]
	b, err := r.read(extentHeaderBytes+int64(from.entry)*indexEntryBytes, int64(to.entry-from.entry)*indexEntryBytes)
	if err != nil {
		return nil, 0, err
	}
	if crc32.Update(from.sum, castagnoli, b) != to.sum {
		return nil, 0, r.damaged(first)
	}
	entries, bodyOff = make([]indexEntry, 0, last-first+1), int64(from.bodyOff)
	for ; len(b) > 0; b = b[indexEntryBytes:] {
		e := parseIndexEntry(b)
		if e.slot < first {
			bodyOff += int64(e.bytes)
		} else if e.slot <= last && e.slot == first+len(entries) {
			entries = append(entries, e)
		}
	}
	if first+len(entries) <= last {
		return nil, 0, r.damaged(first + len(entries))
	}
	return entries, bodyOff, nil
}

// readBodies reads and verifies consecutive messages. Each body is a copy, so that it can be freed alone.
func (r extentReader) readBodies(entries []indexEntry, off int64) ([]Record, error) {
	size := int64(0)
	for _, e := range entries {
		size += int64(e.bytes)
	}
	b, err := r.read(off, size)
	if err != nil {
		return nil, err
	}
	records := make([]Record, len(entries))
	for i, e := range entries {
		body := b[:e.bytes]
		if crc32.Checksum(body, castagnoli) != e.sum {
			return nil, r.damaged(e.slot)
		}
		if len(entries) > 1 || size <= scratchBytesMax { // otherwise the buffer is the body's own
			body = bytes.Clone(body)[:e.bytes:e.bytes]
		}
		records[i] = Record{Flags: e.flags, Priority: e.prio, ExpiryMs: e.expiryMs, Body: body}
		b = b[e.bytes:]
	}
	return records, nil
}
