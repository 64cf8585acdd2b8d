package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
)

// An extent is a chunk in a file. It holds the messages that were live when it was written. Integers are
// little endian.
//
//	 0 u32 magic     4 u32 CRC-32C of bytes 8 to 64
//	 8 u64 queue    16 u64 first sequence number
//	24 u32 messages 28 u32 CRC-32C of the index   32 u64 bytes of all bodies   40 to 64 zero
//	64 index, for each message:
//	   u32 bytes, u32 CRC-32C of the body, i64 expiryMs, u32 weight, u16 slot, u8 flags, u8 priority
//	.. bodies, zero-padded to a multiple of 64
//
// Slots are in ascending order. The reader verifies the queue and the first sequence number, to detect a
// misplaced extent.
const (
	extentMagic       = 0x54584551 // "QEXT"
	extentAlign       = 64
	extentHeaderBytes = 64
	indexEntryBytes   = 24
)

// ioBytesMax limits the size of one read or write.
const ioBytesMax = 1 << 20

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// ErrDamaged means that data on disk is corrupt.
var ErrDamaged = errors.New("message on disk is damaged")

// appendIndex appends the header and index of c's extent.
func (c *chunkView) appendIndex(dst []byte, q uint64, weigh func([]byte) uint32) (_ []byte, bodyBytes int64) {
	start := len(dst)
	dst = append(dst, make([]byte, extentHeaderBytes)...)
	count := uint32(0)
	for slot := c.deadPrefix; slot < c.slots; slot++ {
		if c.isDead(slot) {
			continue
		}
		r := c.recs[slot].record(c.blocks)
		dst = binary.LittleEndian.AppendUint32(dst, uint32(len(r.Body)))
		dst = binary.LittleEndian.AppendUint32(dst, crc32.Checksum(r.Body, castagnoli))
		dst = binary.LittleEndian.AppendUint64(dst, uint64(r.ExpiryMs))
		dst = binary.LittleEndian.AppendUint32(dst, weigh(r.Body))
		dst = binary.LittleEndian.AppendUint16(dst, uint16(slot))
		dst = append(dst, r.Flags, r.Priority)
		bodyBytes += int64(len(r.Body))
		count++
	}
	head := dst[start : start+extentHeaderBytes]
	binary.LittleEndian.PutUint32(head, extentMagic)
	binary.LittleEndian.PutUint64(head[8:], q)
	binary.LittleEndian.PutUint64(head[16:], c.first)
	binary.LittleEndian.PutUint32(head[24:], count)
	binary.LittleEndian.PutUint32(head[28:], crc32.Checksum(dst[start+extentHeaderBytes:], castagnoli))
	binary.LittleEndian.PutUint64(head[32:], uint64(bodyBytes))
	binary.LittleEndian.PutUint32(head[4:], crc32.Checksum(head[8:], castagnoli))
	return dst, bodyBytes
}

// indexEntry is one message in an extent's index.
type indexEntry struct {
	bytes, sum  uint32
	expiryMs    int64
	weight      uint32
	slot        int
	flags, prio uint8
}

func parseIndexEntry(b []byte) indexEntry {
	return indexEntry{
		bytes: binary.LittleEndian.Uint32(b), sum: binary.LittleEndian.Uint32(b[4:]),
		expiryMs: int64(binary.LittleEndian.Uint64(b[8:])), weight: binary.LittleEndian.Uint32(b[16:]),
		slot: int(binary.LittleEndian.Uint16(b[20:])), flags: b[22], prio: b[23],
	}
}

// parseIndex verifies that b starts with the header and index of c's extent, and returns the index.
func (c *chunkView) parseIndex(q uint64, b []byte) (entries []byte, bodyBytes int64, err error) {
	corrupt := func(what string) ([]byte, int64, error) {
		return nil, 0, fmt.Errorf("%w: %s at %d: %s", ErrDamaged, c.file.name, int64(c.extentAt)*extentAlign, what)
	}
	if len(b) < extentHeaderBytes || binary.LittleEndian.Uint32(b) != extentMagic ||
		binary.LittleEndian.Uint32(b[4:]) != crc32.Checksum(b[8:extentHeaderBytes], castagnoli) {
		return corrupt("no extent")
	}
	count := int64(binary.LittleEndian.Uint32(b[24:]))
	bodyBytes = int64(binary.LittleEndian.Uint64(b[32:]))
	switch {
	case binary.LittleEndian.Uint64(b[8:]) != q || binary.LittleEndian.Uint64(b[16:]) != c.first:
		return corrupt("the extent of another chunk")
	case count > int64(c.slots) || int64(len(b)) < extentHeaderBytes+count*indexEntryBytes:
		return corrupt(fmt.Sprintf("index of %d messages", count))
	case bodyBytes < 0 || extentHeaderBytes+count*indexEntryBytes+bodyBytes > int64(c.size):
		return corrupt(fmt.Sprintf("%d bytes of bodies", bodyBytes))
	}
	entries = b[extentHeaderBytes : extentHeaderBytes+count*indexEntryBytes]
	if binary.LittleEndian.Uint32(b[28:]) != crc32.Checksum(entries, castagnoli) {
		return corrupt("checksum of the index")
	}
	return entries, bodyBytes, nil
}

// indexBytes returns how much of the extent must be read to cover its index.
func (c *chunkView) indexBytes() int {
	return int(min(int64(c.size), extentHeaderBytes+int64(c.slots)*indexEntryBytes))
}

// loadedExtent is the in-memory form of an extent.
type loadedExtent struct {
	recs   []rec
	blocks [][]byte
	bytes  int64 // memory used
}

// load reads and verifies c's extent.
func (c *chunkView) load(q uint64) (loadedExtent, error) { return c.loadInto(make([]byte, c.size), q) }

// loadInto is load with a buffer of the extent's size. Its whole capacity becomes the only block.
func (c *chunkView) loadInto(b []byte, q uint64) (loadedExtent, error) {
	if err := c.read(b); err != nil {
		return loadedExtent{}, err
	}
	entries, bodyBytes, err := c.parseIndex(q, b)
	if err != nil {
		return loadedExtent{}, err
	}
	l := loadedExtent{recs: make([]rec, c.slots), bytes: int64(c.slots)*recBytes + int64(cap(b))}
	for i := range l.recs {
		l.recs[i].hole = true
	}
	off := int64(extentHeaderBytes + len(entries))
	bodiesEnd := off + bodyBytes
	for ; len(entries) > 0; entries = entries[indexEntryBytes:] {
		e := parseIndexEntry(entries)
		end := off + int64(e.bytes)
		isInBounds := e.slot < c.slots && end <= bodiesEnd
		mayBeLost := isInBounds && c.isDead(e.slot) && c.file.folder.pager.scratch != nil // see LostError
		if !isInBounds || !mayBeLost && crc32.Checksum(b[off:end], castagnoli) != e.sum {
			return loadedExtent{}, fmt.Errorf("%w: %s at %d: message %d", ErrDamaged, c.file.name, int64(c.extentAt)*extentAlign, c.first+uint64(e.slot))
		}
		l.recs[e.slot] = rec{expiryMs: e.expiryMs, off: uint32(off), bytes: e.bytes, flags: e.flags, prio: e.prio, weight: e.weight}
		off = end
	}
	for slot := c.deadPrefix; slot < c.slots; slot++ {
		if l.recs[slot].hole && !c.isDead(slot) {
			return loadedExtent{}, fmt.Errorf("%w: %s at %d: message %d is missing", ErrDamaged, c.file.name, int64(c.extentAt)*extentAlign, c.first+uint64(slot))
		}
	}
	l.blocks = [][]byte{b[:cap(b)]}
	return l, nil
}

func (c *chunkView) read(b []byte) error { return c.readAt(b, 0) }

// readAt fills b from offset off of the extent, in reads of at most ioBytesMax.
func (c *chunkView) readAt(b []byte, off int64) error {
	off += int64(c.extentAt) * extentAlign
	for len(b) > 0 {
		n := min(len(b), ioBytesMax)
		got, err := c.file.f.ReadAt(b[:n], off)
		if got < n {
			if err == nil || errors.Is(err, io.EOF) {
				err = io.ErrUnexpectedEOF
			}
			return fmt.Errorf("%w: %s at %d: %w", ErrDamaged, c.file.name, off, err)
		}
		b, off = b[n:], off+int64(n)
	}
	return nil
}
