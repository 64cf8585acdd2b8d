package convert

import (
	"bytes"
	"compress/gzip"
	"errors"
	"fmt"
	"io"
	"weak"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"
)

// The compressions of a sub-batch. Snappy and LZ4 use their frame formats.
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

// decompressor reuses its decoders and its buffer for the sub-batches of one chunk.
type decompressor struct {
	// The pointer is weak, because a reader can wait long for its consumer, and a decoder keeps the whole
	// window that a frame states, however small the frame is.
	decoders weak.Pointer[decoders]
	plain    bytes.Buffer
}

type decoders struct {
	gzip   *gzip.Reader
	snappy *snappy.Reader
	lz4    *lz4.Reader
	zstd   *zstd.Decoder
}

// decompress returns the plain form of data, which is valid until the next call. It stops as soon as that exceeds limit.
func (d *decompressor) decompress(codec uint8, data []byte, limit int) ([]byte, error) {
	all := d.decoders.Value()
	if all == nil {
		all = new(decoders)
		d.decoders = weak.Make(all)
	}
	d.plain.Reset()
	// Not a bytes.Buffer: the Zstandard decoder would decode all of that at once, without the limit.
	r, err := all.open(codec, bytes.NewReader(data))
	if err == nil {
		_, err = d.plain.ReadFrom(io.LimitReader(r, int64(limit)+1))
	}
	switch {
	case err != nil:
		return nil, fmt.Errorf("cannot unpack the sub-batch with compression %d: %w", codec, err)
	case d.plain.Len() > limit:
		return nil, fmt.Errorf("the sub-batch unpacks to more than %d bytes", limit)
	}
	return d.plain.Bytes(), nil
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
		d.lz4.Reset(src)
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
