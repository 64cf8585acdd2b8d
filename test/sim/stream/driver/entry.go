package driver

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"hash/crc32"
	"io"

	"warren/frontend/stream/wire"
	"warren/mq/chunk"
	"warren/test/sim/stream/model"
	"warren/test/sim/stream/ops"
)

const (
	// dataSection is the descriptor of the AMQP 1.0 section that holds a message's body.
	dataSection = "\x00\x53\x75"
	codecGzip   = 1
)

// encodeEntry encodes messages as one stream entry, which is a sub-batch if s.SubBatch is set.
func encodeEntry(messages []*model.Message, s ops.Step) chunk.Entry {
	var uncompressed []byte
	for _, m := range messages {
		uncompressed = chunk.AppendEntry(uncompressed, append(binary.BigEndian.AppendUint32([]byte(dataSection+"\xb0"), uint32(m.Bytes)), messageBody(m)...))
	}
	if s.SubBatch == 0 {
		return uncompressed
	}
	header, data := []byte{0x80}, uncompressed
	if s.Gzip {
		var compressed bytes.Buffer
		w, _ := gzip.NewWriterLevel(&compressed, gzip.NoCompression) // the model's size bounds assume uncompressed data
		_, _ = w.Write(uncompressed)
		_ = w.Close()
		header[0], data = 0x80|codecGzip<<4, compressed.Bytes()
	}
	return chunk.AppendEntry(binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16(header, uint16(len(messages))), uint32(len(uncompressed))), data)
}

// decodeChunk returns a body for each offset of a chunk. They are nil if the chunk is malformed.
func decodeChunk(d *wire.Deliver) [][]byte {
	bodies := appendBodies(nil, d.Entries())
	if len(bodies) != int(d.Records()) || crc32.ChecksumIEEE(d.Entries()) != binary.BigEndian.Uint32(d.Chunk[32:]) {
		return make([][]byte, d.Records())
	}
	return bodies
}

func appendBodies(bodies [][]byte, entries []byte) [][]byte {
	for {
		e, rest, ok := chunk.SplitEntry(entries)
		entries = rest
		if !ok {
			return bodies
		}
		data := e.Data()
		if !e.IsBatch() {
			bodies = append(bodies, bodyOf(data))
			continue
		}
		if codec, _ := e.Compression(); codec == codecGzip {
			if r, err := gzip.NewReader(bytes.NewReader(data)); err == nil {
				data, _ = io.ReadAll(r) // the caller detects missing messages
			}
		}
		bodies = appendBodies(bodies, data)
	}
}

// bodyOf returns the body of a message that ends with its data section. Bodies never contain that section's
// descriptor.
func bodyOf(message []byte) []byte {
	at := bytes.LastIndex(message, []byte(dataSection))
	if at < 0 {
		return nil
	}
	value, prefixLen := message[at+len(dataSection):], 5
	if bytes.HasPrefix(value, []byte{0xa0}) { // the length takes one byte
		prefixLen = 2
	}
	return value[min(prefixLen, len(value)):]
}
