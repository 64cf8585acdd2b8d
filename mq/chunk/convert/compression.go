package convert

import (
	"bytes"
	"compress/gzip"
	"fmt"
	"io"
	"sync"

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
)

// zstdWindowMax bounds the memory that a Zstandard frame can demand. Levels up to 20 stay within it.
const zstdWindowMax = 32 << 20

// decoder is a decompressor that can be used again.
type decoder struct {
	io.Reader
	reset func(io.Reader) error
}

var codecs = [...]struct {
	name     string
	decoders sync.Pool
}{
	codecGzip: {"gzip", sync.Pool{New: func() any {
		r := new(gzip.Reader)
		return &decoder{r, r.Reset}
	}}},
	codecSnappy: {"snappy", sync.Pool{New: func() any {
		r := snappy.NewReader(nil)
		return &decoder{r, func(src io.Reader) error { r.Reset(src); return nil }}
	}}},
	codecLZ4: {"lz4", sync.Pool{New: func() any {
		r := lz4.NewReader(nil)
		return &decoder{r, func(src io.Reader) error { r.Reset(src); return nil }}
	}}},
	codecZstd: {"zstd", sync.Pool{New: func() any {
		// With a concurrency of 1 the decoder starts no goroutine, and needs no Close.
		r, err := zstd.NewReader(nil, zstd.WithDecoderConcurrency(1), zstd.WithDecoderMaxWindow(zstdWindowMax))
		if err != nil {
			panic(err) // the options are constant
		}
		return &decoder{r, r.Reset}
	}}},
}

// decompress appends the plain form of data to an empty buffer. It stops as soon as that exceeds limit.
func decompress(buf []byte, codec uint8, data []byte, limit int) ([]byte, error) {
	if int(codec) >= len(codecs) {
		return buf, fmt.Errorf("the sub-batch has the unknown compression %d", codec)
	}
	c := &codecs[codec]
	d := c.decoders.Get().(*decoder)
	defer c.decoders.Put(d)
	// Not a bytes.Buffer: the Zstandard decoder would decode all of that at once, without the limit.
	src := bytes.NewReader(data)
	defer src.Reset(nil) // an idle decoder must not retain the chunk
	plain := bytes.NewBuffer(buf)
	err := d.reset(src)
	if err == nil {
		_, err = plain.ReadFrom(io.LimitReader(d, int64(limit)+1))
	}
	switch {
	case err != nil:
		return buf, fmt.Errorf("the sub-batch is not valid %s data: %w", c.name, err)
	case plain.Len() > limit:
		return buf, fmt.Errorf("the sub-batch unpacks to more than %d bytes", limit)
	}
	return plain.Bytes(), nil
}
