package chunk

import (
	"bufio"
	"bytes"
	"encoding/binary"
	"fmt"
	"hash/crc32"
	"io"
)

// A segment file consists of a head, chunks and, once it is sealed, a footer with an index (see Mark):
//
//	head:   "WRNSTRM1" | u64 stream | u64 first offset | u64 term | u64 index | u32 CRC-32C
//	footer: "WRNSTRMF" | u32 marks | marks x (u64 offset | i64 milliseconds | i64 position) | u32 CRC-32C
//
// The fifth byte of a footer is not a valid Kind, so a footer cannot be mistaken for a chunk.
const (
	segmentMagic = "WRNSTRM1"
	footerMagic  = "WRNSTRMF"
	// SegmentHeadBytes is the position of a segment's first chunk.
	SegmentHeadBytes = len(segmentMagic) + 4*8 + 4
	footerHeadBytes  = len(footerMagic) + 4
	markBytes        = 3 * 8
)

// SegmentID identifies a segment file on all replicas. Term and Index identify the log entry that started the
// segment, so two files with the same SegmentID differ only in their length.
type SegmentID struct{ Stream, First, Term, Index uint64 }

const segmentIDFormat = "s%x-%x-%x-%x"

// String returns the name by which a snapshot refers to the segment file.
func (s SegmentID) String() string {
	return fmt.Sprintf(segmentIDFormat, s.Stream, s.First, s.Term, s.Index)
}

func (s SegmentID) FileName() string { return s.String() + ".seg" }

// AppendHead appends the head of the segment's file.
func (s SegmentID) AppendHead(dst []byte) []byte {
	start := len(dst)
	dst = append(dst, segmentMagic...)
	for _, v := range [...]uint64{s.Stream, s.First, s.Term, s.Index} {
		dst = binary.BigEndian.AppendUint64(dst, v)
	}
	return appendChecksum(dst, start)
}

func appendChecksum(dst []byte, start int) []byte {
	return binary.BigEndian.AppendUint32(dst, crc32.Checksum(dst[start:], castagnoli))
}

// Mark is an index entry that locates one chunk of a segment, so that a reader need not scan the file from
// its start.
type Mark struct {
	Offset   uint64
	TimeMs   int64
	Position int64
}

// FooterBytes returns the size of a footer.
func FooterBytes(marks int) int { return footerHeadBytes + marks*markBytes + 4 }

// AppendFooter appends a footer.
func AppendFooter(dst []byte, marks []Mark) []byte {
	be, start := binary.BigEndian, len(dst)
	dst = be.AppendUint32(append(dst, footerMagic...), uint32(len(marks)))
	for _, m := range marks {
		dst = be.AppendUint64(be.AppendUint64(be.AppendUint64(dst, m.Offset), uint64(m.TimeMs)), uint64(m.Position))
	}
	return appendChecksum(dst, start)
}

// ParseFooter checks a footer and returns its marks.
func ParseFooter(b []byte) ([]Mark, error) {
	be := binary.BigEndian
	if len(b) < FooterBytes(0) || !bytes.HasPrefix(b, []byte(footerMagic)) ||
		int64(len(b)-FooterBytes(0)) != markBytes*int64(be.Uint32(b[len(footerMagic):])) ||
		be.Uint32(b[len(b)-4:]) != crc32.Checksum(b[:len(b)-4], castagnoli) {
		return nil, ErrDamaged
	}
	var marks []Mark
	for b = b[footerHeadBytes:]; len(b) >= markBytes; b = b[markBytes:] {
		marks = append(marks, Mark{be.Uint64(b), int64(be.Uint64(b[8:])), int64(be.Uint64(b[16:]))})
	}
	return marks, nil
}

// CheckSegment verifies the first size bytes of a segment file: that they belong to the SegmentID whose
// String is id, that all checksums match, and that the offsets have no gap.
func CheckSegment(f io.ReaderAt, size int64, id string) error {
	var s SegmentID
	if _, err := fmt.Sscanf(id, segmentIDFormat, &s.Stream, &s.First, &s.Term, &s.Index); err != nil || s.String() != id {
		return fmt.Errorf("%w: %q is not the identity of a segment", ErrDamaged, id)
	}
	in := bufio.NewReaderSize(io.NewSectionReader(f, 0, size), 256<<10)
	if head, _ := in.Peek(SegmentHeadBytes); !bytes.Equal(head, s.AppendHead(nil)) {
		return fmt.Errorf("%w: the head of segment %s", ErrDamaged, id)
	}
	_, _ = in.Discard(SegmentHeadBytes) // cannot fail: Peek has buffered them
	var b []byte
	for position, nextOffset := int64(SegmentHeadBytes), s.First; position < size; position += int64(len(b)) {
		var err error
		if b, nextOffset, err = checkNextChunk(in, b, size-position, nextOffset); err != nil {
			return fmt.Errorf("segment %s at byte %d: %w", id, position, err)
		}
	}
	return nil
}

// footerBytesMax bounds the allocation that a corrupt file can cause.
const footerBytesMax = 64 << 20

// checkNextChunk reads the footer, or the chunk that begins at offset, into b and verifies it. remaining is
// the number of unread bytes in the file.
func checkNextChunk(in *bufio.Reader, b []byte, remaining int64, offset uint64) (buf []byte, nextOffset uint64, err error) {
	head, _ := in.Peek(HeadBytesMax)
	isFooter := bytes.HasPrefix(head, []byte(footerMagic))
	h, err := ParseHeader(head)
	size := int64(h.Size())
	if isFooter && remaining <= footerBytesMax {
		size = remaining
	} else if err != nil || h.First != offset || size > remaining {
		return nil, 0, ErrDamaged
	}
	if b = b[:0]; int64(cap(b)) < size {
		b = make([]byte, size)
	}
	if _, err = io.ReadFull(in, b[:size]); err != nil {
		return nil, 0, err
	}
	if isFooter {
		_, err = ParseFooter(b[:size])
	} else {
		_, _, err = Parse(b[:size])
	}
	return b[:size], h.Next(), err
}
