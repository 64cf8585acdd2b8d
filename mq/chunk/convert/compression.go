package convert

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"runtime"
	"weak"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"warren/mq/chunk"
)

// The compression codecs of a sub-batch. Snappy and LZ4 use their frame formats.
const (
	codecNone = iota
	codecGzip
	codecSnappy
	codecLZ4
	codecZstd
	codecCount
)

// zstdWindowMax bounds the memory that a Zstandard frame can demand. Levels up to 20 stay within it.
const zstdWindowMax = 32 << 20

// concurrentDecodesMax is the maximum number of sub-batches that a node decodes concurrently.
const concurrentDecodesMax = 8

// Unpacker bounds the memory of a node's decoders. Readers share a fixed number of decoder slots, and do not
// hold a slot while they wait for their consumer. It is safe for concurrent use.
type Unpacker struct {
	// The pointers are weak so that idle decoders can be collected. A decoder retains the whole window that a
	// frame declares, however small the frame is.
	slots chan weak.Pointer[decoders]
}

// NewUnpacker returns the Unpacker of a node.
func NewUnpacker() *Unpacker {
	u := &Unpacker{make(chan weak.Pointer[decoders], min(runtime.GOMAXPROCS(0), concurrentDecodesMax))}
	for range cap(u.slots) {
		u.slots <- weak.Pointer[decoders]{}
	}
	return u
}

type decoders struct {
	gzip   *gzip.Reader
	snappy *snappy.Reader
	lz4    *lz4.Reader
	zstd   *zstd.Decoder
}

// decode waits for a free slot, and calls read with the decompressed data of a sub-batch.
func (u *Unpacker) decode(e chunk.Entry, read func(io.Reader) error) error {
	slot := <-u.slots
	defer func() { u.slots <- slot }()
	set := slot.Value()
	if set == nil {
		set = new(decoders)
		slot = weak.Make(set)
	}
	codec, _ := e.Compression()
	// Not a bytes.Buffer: the Zstandard decoder would decode all of that at once, without a limit.
	r, err := set.open(codec, bytes.NewReader(e.Data()))
	if err == nil {
		err = read(r)
	}
	if err != nil {
		return fmt.Errorf("cannot unpack the sub-batch with compression %d: %w", codec, err)
	}
	return nil
}

func (d *decoders) open(codec uint8, src io.Reader) (_ io.Reader, err error) {
	switch codec {
	case codecGzip:
		if d.gzip == nil {
			d.gzip = new(gzip.Reader)
		}
		return d.gzip, d.gzip.Reset(src)
	case codecSnappy:
		if d.snappy == nil {
			d.snappy = snappy.NewReader(nil)
		}
		d.snappy.Reset(src)
		return d.snappy, nil
	case codecLZ4:
		if d.lz4 == nil {
			d.lz4 = lz4.NewReader(nil)
		}
		d.lz4.Reset(&lz4Source{Reader: src})
		return d.lz4, nil
	case codecZstd:
		if d.zstd != nil {
			return d.zstd, d.zstd.Reset(src)
		}
		// With a concurrency of 1 the decoder starts no goroutine, and needs no Close.
		d.zstd, err = zstd.NewReader(src, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(zstdWindowMax))
		return d.zstd, err
	}
	return nil, errors.New("unknown compression")
}

// lz4LegacyMagic begins a frame of LZ4's legacy format, which no stream client writes.
const lz4LegacyMagic = "\x02\x21\x4C\x18"

// lz4Source returns an error for an empty legacy frame that is followed by another. The decoder recurses for
// each such frame, so a long sequence would overflow the stack. The check relies on the decoder reading each
// magic number, and each block, in a single Read.
type lz4Source struct {
	io.Reader
	afterMagic bool
}

func (s *lz4Source) Read(b []byte) (int, error) {
	n, err := s.Reader.Read(b)
	isMagic := string(b[:n]) == lz4LegacyMagic
	if isMagic && s.afterMagic {
		return 0, errors.New("empty legacy frame")
	}
	s.afterMagic = isMagic
	return n, err
}
