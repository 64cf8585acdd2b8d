package segment

import (
	"encoding/binary"
	"errors"
	"fmt"
	"math/bits"
	"path/filepath"
	"strings"

	"warren/internal/fields"
)

// A manifest records where the messages of a View are stored:
//
//	u8 version
//	uvarint files, each: string name | string id | uvarint bytes
//	uvarint queues, each: uvarint id | uvarint chunks, each:
//	  uvarint sequence numbers skipped since the previous chunk | uvarint slots | uvarint prefix
//	  uvarint file | uvarint at | uvarint size | uvarint stored | uvarint weight of live messages
//	  u8 bits | u8 flags | u8 priority
//	  with manifestDead 16 x u64 little endian; with manifestAttrs 2 bytes for each slot
//
// Strings have a uvarint length prefix. Queues and chunks are in ascending order, and at is in units of
// extentAlign. A chunk takes about 25 bytes, so 50 million messages take about a megabyte. The weight may be
// an estimate: older versions stored the messages' size there.
const manifestVersion = 1

// Flag bits of a chunk in a manifest.
const (
	manifestDead    = 1 // some slot above the prefix is dead
	manifestAttrs   = 2 // the messages differ in flags or priority
	manifestExpires = 4
)

// chunkWeightMax exceeds the weight of any chunk, and is small enough that the sum cannot overflow.
const chunkWeightMax = 1 << 40

var errManifest = errors.New("manifest of segments is malformed")

// AppendTo appends the manifest of a saved view.
func (v *View) AppendTo(dst []byte) []byte {
	dst = append(dst, manifestVersion)
	files := v.Files()
	dst = binary.AppendUvarint(dst, uint64(len(files)))
	for i := range files {
		dst = fields.AppendString(dst, files[i].Name)
		dst = fields.AppendString(dst, files[i].ID)
		dst = binary.AppendUvarint(dst, uint64(files[i].Bytes))
	}
	fileNumbers := make(map[*file]uint64, len(v.savedFiles))
	for i, x := range v.savedFiles {
		fileNumbers[x.file] = uint64(i)
	}
	dst = binary.AppendUvarint(dst, uint64(len(v.queues)))
	for i := range v.queues {
		q := &v.queues[i]
		dst = binary.AppendUvarint(dst, q.id)
		dst = binary.AppendUvarint(dst, uint64(len(q.chunks)))
		next := uint64(0)
		for j := range q.chunks {
			c := &q.chunks[j]
			dst = c.appendTo(dst, c.first-next, fileNumbers[c.file])
			next = c.first + uint64(c.slots)
		}
	}
	return dst
}

func (c *chunkView) appendTo(dst []byte, skipped, file uint64) []byte {
	for _, n := range [...]uint64{skipped, uint64(c.slots), uint64(c.deadPrefix), file, uint64(c.extentAt), uint64(c.size), uint64(c.storedCount), uint64(c.usage.weight)} {
		dst = binary.AppendUvarint(dst, n)
	}
	chunkBits := byte(0)
	if c.deadSlots != nil {
		chunkBits |= manifestDead
	}
	if c.attrs != nil {
		chunkBits |= manifestAttrs
	}
	if c.hasExpiry {
		chunkBits |= manifestExpires
	}
	dst = append(dst, chunkBits, c.commonAttrs.flags, c.commonAttrs.prio)
	if c.deadSlots != nil {
		for _, w := range c.deadSlots {
			dst = binary.LittleEndian.AppendUint64(dst, w)
		}
	}
	if c.attrs != nil {
		for _, m := range c.attrs.bySlot[:c.slots] {
			dst = append(dst, m.flags, m.prio)
		}
	}
	return dst
}

// manifestReader decodes a manifest.
type manifestReader struct{ fields.Reader }

// bytes returns the next n bytes, or zeros after an error.
func (m *manifestReader) bytes(n int) []byte {
	if b := m.Take(uint64(n)); len(b) == n {
		return b
	}
	return make([]byte, n)
}

// restoredFile is a file that a manifest lists.
type restoredFile struct {
	name, id string
	bytes    int64
	file     *file
}

func (m *manifestReader) readFiles() ([]restoredFile, error) {
	if v := m.bytes(1)[0]; v != manifestVersion && m.Err() == nil {
		return nil, fmt.Errorf("the segment manifest has format version %d, but this version of Warren reads only %d", v, manifestVersion)
	}
	files := make([]restoredFile, m.UpTo(uint64(len(m.Rest()))))
	for i := range files {
		files[i] = restoredFile{name: m.Text(), id: m.Text(), bytes: int64(m.UpTo(1 << 62))}
		if f := &files[i]; m.Err() != nil || f.name != filepath.Base(f.name) || !strings.HasSuffix(f.name, fileSuffix) || f.bytes < fileHeaderBytes {
			return nil, errManifest
		}
	}
	if m.Err() != nil {
		return nil, errManifest
	}
	return files, nil
}

// readChunk decodes a chunk that starts at or after next.
func (m *manifestReader) readChunk(next uint64, files []restoredFile) (*chunk, error) {
	c := &chunk{sealed: true, headExpiryMs: expiryUnknown}
	c.first = next + m.UpTo(1<<62)
	c.slots = uint16(m.UpTo(chunkSlots))
	c.deadPrefix = uint16(m.UpTo(uint64(c.slots)))
	number := m.Uint()
	c.extentAt, c.size = uint32(m.UpTo(1<<32-1)), uint32(m.UpTo(1<<32-1))
	c.storedCount = uint16(m.UpTo(uint64(c.slots)))
	c.usage.weight = int64(m.UpTo(chunkWeightMax))
	chunkBits := m.bytes(1)[0]
	c.commonAttrs = msgAttrs{flags: m.bytes(1)[0], prio: m.bytes(1)[0]}
	c.hasExpiry = chunkBits&manifestExpires != 0
	if chunkBits&manifestDead != 0 {
		c.deadSlots = new(bitmap)
		for w, b := 0, m.bytes(len(c.deadSlots)*8); w < len(c.deadSlots); w++ {
			c.deadSlots[w] = binary.LittleEndian.Uint64(b[w*8:])
		}
	}
	if chunkBits&manifestAttrs != 0 {
		c.attrs = &slotAttrs{make([]msgAttrs, c.slots)}
		for i, b := 0, m.bytes(2*int(c.slots)); i < int(c.slots); i++ {
			c.attrs.bySlot[i] = msgAttrs{flags: b[2*i], prio: b[2*i+1]}
		}
	}
	c.liveCount = c.countLive()
	if m.Err() != nil || c.liveCount == 0 || c.liveCount > c.storedCount || c.first > 1<<62 || c.size < extentHeaderBytes || number >= uint64(len(files)) ||
		c.extentAt < fileHeaderBytes/extentAlign || int64(c.extentAt)*extentAlign+int64(c.size) > files[number].bytes {
		return nil, errManifest
	}
	c.file = files[number].file
	c.usage.bytes = max(0, int64(c.size)-extentHeaderBytes-int64(c.storedCount)*indexEntryBytes) / int64(c.storedCount) * int64(c.liveCount)
	return c, nil
}

func (c *chunk) countLive() (live uint16) {
	if c.deadSlots == nil {
		return c.slots - c.deadPrefix
	}
	for slot := int(c.deadPrefix); slot < int(c.slots); slot++ {
		if slot%64 == 0 && slot+64 <= int(c.slots) {
			live += uint16(64 - bits.OnesCount64(c.deadSlots[slot/64]))
			slot += 63
		} else if !c.deadSlots.has(slot) {
			live++
		}
	}
	return live
}
