package convert

import (
	"bytes"
	"compress/gzip"
	"encoding/binary"
	"encoding/hex"
	"hash/crc32"
	"io"
	"iter"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"weak"

	"github.com/klauspost/compress/snappy"
	"github.com/klauspost/compress/zstd"
	"github.com/pierrec/lz4/v4"

	"warren/internal/costtest"
	"warren/internal/simtime"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/chunk"
	"warren/mq/format"
)

const (
	firstOffset       = 100 // the first offset of each chunk
	messageBytesLimit = 1000
)

func encodeMessage(body string) []byte {
	return amqp10.AppendMessage(nil, format.Encode("", "s", basic.Properties{}, []byte(body)))
}

func encodeMessages(bodies ...string) (b []byte) {
	for _, body := range bodies {
		b = chunk.AppendEntry(b, encodeMessage(body))
	}
	return b
}

func compress(t testing.TB, codec byte, data []byte) []byte {
	var b bytes.Buffer
	var w io.WriteCloser
	switch codec {
	case codecNone:
		return data
	case codecGzip:
		w = gzip.NewWriter(&b)
	case codecSnappy:
		w = snappy.NewBufferedWriter(&b)
	case codecLZ4:
		w = lz4.NewWriter(&b)
	case codecZstd:
		w, _ = zstd.NewWriter(&b)
	}
	if _, err := w.Write(data); err != nil || w.Close() != nil {
		t.Fatal("cannot compress:", err)
	}
	return b.Bytes()
}

func makeSubBatch(codec byte, records uint16, uncompressedBytes uint32, data []byte) chunk.Entry {
	head := binary.BigEndian.AppendUint32(binary.BigEndian.AppendUint16([]byte{0x80 | codec<<4}, records), uncompressedBytes)
	return chunk.AppendEntry(head, data)
}

func makeChunk(kind chunk.Kind, entries ...[]byte) chunk.Chunk {
	h := chunk.Header{Kind: kind, FilterBytes: 16, Entries: uint16(len(entries)), First: firstOffset, TimeMs: 5, Epoch: 6}
	var records []chunk.Record
	for _, e := range entries {
		records = append(records, chunk.Record{Data: e})
		if h.Records++; kind == chunk.Wire {
			h.Records += uint32(chunk.Entry(e).Records() - 1)
		}
	}
	return chunk.Append(nil, h, records)
}

// readBodies returns the bodies of a chunk, with "!" for a placeholder. It fails unless each offset has one
// message.
func readBodies(t *testing.T, c chunk.Chunk) []string {
	t.Helper()
	return readBodiesWithLimit(t, c, messageBytesLimit)
}

func readBodiesWithLimit(t *testing.T, c chunk.Chunk, maxMessageBytes int) (bodies []string) {
	t.Helper()
	u := &Unpacker{make(chan weak.Pointer[decoders], 1)} // the sub-batches share one decoder
	u.slots <- weak.Pointer[decoders]{}
	for offset, content := range u.Contents(c, "s", maxMessageBytes) {
		if want := firstOffset + uint64(len(bodies)); offset != want {
			t.Fatalf("offset %d, want %d", offset, want)
		}
		body := string(content.Body())
		if _, failed := format.Headers(content).Get(ErrorHeader); failed {
			body += "!"
		}
		bodies = append(bodies, body)
	}
	if want := int(c.Header().Records); len(bodies) != want {
		t.Fatalf("%d messages, want %d", len(bodies), want)
	}
	return bodies
}

func TestSubBatches(t *testing.T) {
	twoMessages := encodeMessages("a", "b")
	for codec := range byte(codecCount) {
		compressed := compress(t, codec, twoMessages)
		cases := map[string]struct {
			entry chunk.Entry
			want  string
		}{
			"intact":                  {makeSubBatch(codec, 2, uint32(len(twoMessages)), compressed), "a b"},
			"wrong uncompressed size": {makeSubBatch(codec, 2, 1, compressed), "a b"},
			"fewer messages":          {makeSubBatch(codec, 4, 0, compressed), "a b ! !"},
			"more messages":           {makeSubBatch(codec, 1, 0, compressed), "a"},
			"truncated":               {makeSubBatch(codec, 2, 0, compressed[:20]), "! !"},
			"empty":                   {makeSubBatch(codec, 2, 0, nil), "! !"},
			"invalid data":            {makeSubBatch(codec, 2, 0, []byte("neither compressed nor messages")), "! !"},
			"unknown codec":           {makeSubBatch(7, 2, 0, compressed), "! !"},
		}
		for name, c := range cases {
			// The second sub-batch shows that a decoder recovers from a failure.
			got := strings.Join(readBodies(t, makeChunk(chunk.Wire, encodeMessages("<"), c.entry, cases["intact"].entry, encodeMessages(">"))), " ")
			if want := "< " + c.want + " a b >"; got != want {
				t.Errorf("codec %d, %s: got %q, want %q", codec, name, got, want)
			}
		}
	}
}

// These frames are from the Java client 1.13.1, whose libraries use other options than the Go packages.
func TestJavaClientFrames(t *testing.T) {
	for name, c := range map[string]struct {
		codec byte
		data  string
	}{
		"Snappy codec (xerial)": {codecSnappy, "ff060000734e6150705900210000ec22283f772400000069005375a06461fe01008a01002400000006005375a00162"},
		"LZ4 codec":             {codecLZ4, "04224d1860408219000000af00000069005375a06461010050a000000006005375a0016200000000"},
		"Zstd codec (JNI)":      {codecZstd, "28b52ffd0058d40000a000000069005375a0646100000006005375a001620100200548010000"},
		"GZIP codec (JDK)":      {codecGzip, "1f8b08000000000000ff636060c864082e5d90924807c0c0c0c006b28c31090023c97d5877000000"},
	} {
		data, _ := hex.DecodeString(c.data)
		want := []string{strings.Repeat("a", 100), "b"}
		if got := readBodies(t, makeChunk(chunk.Wire, makeSubBatch(c.codec, 2, 0, data))); !slices.Equal(got, want) {
			t.Errorf("%s: got %q, want %q", name, got, want)
		}
	}
}

func TestUnpackingStopsAtLimit(t *testing.T) {
	for codec := byte(codecGzip); codec <= codecZstd; codec++ {
		for size, want := range map[int]string{messageBytesLimit: strings.Repeat("a", messageBytesLimit), messageBytesLimit + 1: "!", 1 << 20: "!"} {
			compressed := compress(t, codec, chunk.AppendEntry(nil, bytes.Repeat([]byte("a"), size)))
			if got := readBodies(t, makeChunk(chunk.Wire, makeSubBatch(codec, 1, 10, compressed))); got[0] != want {
				t.Errorf("codec %d, %d bytes: got a body of %d bytes, want %d", codec, size, len(got[0]), len(want))
			}
		}
		// The error would differ if the decoder reached the corrupt end.
		corruptData := append(compress(t, codec, make([]byte, 1<<20)), "damage"...)
		w := window{unpacker: NewUnpacker()}
		if err := w.open(makeSubBatch(codec, 1, 0, corruptData), messageBytesLimit); err == nil || !strings.Contains(err.Error(), "unpacks to more than") {
			t.Errorf("codec %d: err = %v, want the size limit error", codec, err)
		}
	}
}

// A reader can stay paused inside Contents while its consumer has no credit. It must not retain a decoder
// then, because even a tiny sub-batch can require megabytes to decode.
func TestIdleReaderDoesNotRetainDecoder(t *testing.T) {
	const readers, bytesMax = 20, 256 << 10
	u := NewUnpacker()
	data := encodeMessages("a", "b")
	// One raw block, in a frame with a window of 32 MiB.
	largeWindowFrame := append([]byte{0x28, 0xb5, 0x2f, 0xfd, 0, 15 << 3, byte(len(data)<<3 | 1), byte(len(data) >> 5), 0}, data...)
	for codec := byte(codecGzip); codec <= codecZstd; codec++ {
		compressed := compress(t, codec, data)
		if codec == codecZstd {
			compressed = largeWindowFrame
		}
		c, before := makeChunk(chunk.Wire, makeSubBatch(codec, 2, 0, compressed)), costtest.LiveHeapBytes()
		for range readers {
			next, stop := iter.Pull2(u.Contents(c, "s", messageBytesLimit))
			defer stop()
			if _, content, _ := next(); string(content.Body()) != "a" {
				t.Fatalf("codec %d: first message = %q, want the body a", codec, content)
			}
		}
		if bytesPerReader := (costtest.LiveHeapBytes() - before) / readers; bytesPerReader > bytesMax {
			t.Errorf("codec %d: each reader of a sub-batch of %d bytes keeps %d bytes", codec, len(compressed), bytesPerReader)
		}
	}
}

func TestIdleReaderRetainsOneWindow(t *testing.T) {
	const readers, messages = 3, 60
	data := bytes.Repeat(encodeMessages(strings.Repeat("a", windowBytes/10)), messages)
	c := makeChunk(chunk.Wire, makeSubBatch(codecSnappy, messages, 0, compress(t, codecSnappy, data)))
	u, before := NewUnpacker(), costtest.LiveHeapBytes()
	for range readers {
		next, stop := iter.Pull2(u.Contents(c, "s", 16<<20))
		defer stop()
		if _, content, _ := next(); len(content.Body()) != windowBytes/10 {
			t.Fatalf("body has %d bytes, want a tenth of the window", len(content.Body()))
		}
	}
	if bytesPerReader := (costtest.LiveHeapBytes() - before) / readers; bytesPerReader > 3*windowBytes {
		t.Errorf("each reader keeps %d bytes, want at most three windows", bytesPerReader)
	}
}

func TestDecodeConcurrencyIsLimited(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		u, e, proceed := NewUnpacker(), makeSubBatch(codecSnappy, 1, 0, nil), make(chan struct{})
		var decoding atomic.Int32
		var readers sync.WaitGroup
		for range 2 * concurrentDecodesMax {
			readers.Go(func() { _ = u.decode(e, func(io.Reader) error { decoding.Add(1); <-proceed; return nil }) })
		}
		synctest.Wait()
		if decoding.Load() > concurrentDecodesMax {
			t.Errorf("%d readers decode at once", decoding.Load())
		}
		close(proceed)
		readers.Wait()
	})
}

func TestSubBatchesLargerThanAWindow(t *testing.T) {
	// bodyOfSize returns a body whose message takes n bytes of a sub-batch.
	bodyOfSize := func(letter string, n int) string {
		return strings.Repeat(letter, n-(len(encodeMessages(strings.Repeat("x", 300)))-300))
	}
	for i, c := range []struct {
		name            string
		bodies          []string
		tail            string // follows the messages
		missingMessages int
	}{
		{name: "exactly one window", bodies: []string{bodyOfSize("a", windowBytes)}, missingMessages: 1},
		{name: "a message ends with the window", bodies: []string{bodyOfSize("a", windowBytes), "b"}},
		{name: "the window splits a length", bodies: []string{bodyOfSize("a", windowBytes-2), "b", "c"}},
		{name: "a message is larger than the window", bodies: []string{"a", bodyOfSize("b", windowBytes+9), "c", bodyOfSize("d", windowBytes), "e"}},
		{name: "a length exceeds the remaining data", bodies: []string{bodyOfSize("a", windowBytes-4)}, tail: "\xff\xff\xff\xffrest", missingMessages: 2},
	} {
		codec := byte(codecGzip + i%4)
		e := makeSubBatch(codec, uint16(len(c.bodies)+c.missingMessages), 0, compress(t, codec, append(encodeMessages(c.bodies...), c.tail...)))
		got := readBodiesWithLimit(t, makeChunk(chunk.Wire, e, makeSubBatch(codec, 1, 0, compress(t, codec, encodeMessages("z")))), 16<<20)
		if want := slices.Concat(c.bodies, slices.Repeat([]string{"!"}, c.missingMessages), []string{"z"}); !slices.Equal(got, want) {
			t.Errorf("%s: got %.3q, want %.3q", c.name, got, want)
		}
	}
	corruptData := compress(t, codecGzip, encodeMessages("a", bodyOfSize("b", 2*windowBytes)))
	corruptData[len(corruptData)-5]++ // the checksum
	if got := readBodiesWithLimit(t, makeChunk(chunk.Wire, makeSubBatch(codecGzip, 2, 0, corruptData)), 16<<20); !slices.Equal(got, []string{"!", "!"}) {
		t.Errorf("corruption after the first window: got %.3q, want two placeholders", got)
	}
}

func TestContentsStopsEarly(t *testing.T) {
	c := makeChunk(chunk.Wire, encodeMessages("a"), makeSubBatch(codecNone, 3, 0, encodeMessages("b")), encodeMessages("c"))
	for last := range uint64(c.Header().Records) {
		calls := uint64(0)
		NewUnpacker().Contents(c, "s", messageBytesLimit)(func(offset uint64, _ mq.Content) bool { calls++; return offset < firstOffset+last })
		if calls != last+1 {
			t.Errorf("%d calls after a stop at message %d", calls, last)
		}
	}
}

func TestCheckEntry(t *testing.T) {
	for name, c := range map[string]struct {
		entry chunk.Entry
		want  string
	}{
		"largest message":   {chunk.AppendEntry(nil, make([]byte, messageBytesLimit)), ""},
		"larger message":    {chunk.AppendEntry(nil, make([]byte, messageBytesLimit+1)), "message size 1001"},
		"plain sub-batch":   {makeSubBatch(codecNone, 2, 0, encodeMessages("a", "b")), ""},
		"fewer messages":    {makeSubBatch(codecNone, 3, 0, encodeMessages("a", "b")), "fewer messages"},
		"more messages":     {makeSubBatch(codecNone, 1, 0, encodeMessages("a", "b")), "after its last message"},
		"nested sub-batch":  {makeSubBatch(codecNone, 1, 0, makeSubBatch(codecNone, 1, 0, encodeMessages("a"))), "fewer messages"},
		"largest sub-batch": {makeSubBatch(codecZstd, 2, messageBytesLimit+8, []byte("unread")), ""},
		"larger sub-batch":  {makeSubBatch(codecZstd, 2, messageBytesLimit+9, nil), "sub-batch size 1009"},
		"larger data":       {makeSubBatch(codecGzip, 2, 0, make([]byte, messageBytesLimit+9)), "sub-batch size 1009"},
		"unknown codec":     {makeSubBatch(5, 1, 0, nil), "unknown compression 5"},
	} {
		if err := CheckEntry(c.entry, messageBytesLimit); (err == nil) != (c.want == "") || err != nil && !strings.Contains(err.Error(), c.want) {
			t.Errorf("%s: got %v, want %q", name, err, c.want)
		}
	}
}

func TestContentChunks(t *testing.T) {
	a, b := format.Encode("", "s", basic.Properties{}, []byte("a")), format.Encode("", "s", basic.Properties{}, []byte("b"))
	c := makeChunk(chunk.Content, a, b)
	if got := readBodies(t, makeChunk(chunk.Content, a, []byte{9}, b)); !slices.Equal(got, []string{"a", "!", "b"}) {
		t.Errorf("bodies = %q, want a placeholder between a and b", got)
	}
	wire := makeChunk(chunk.Wire, encodeMessages("a"), encodeMessages("b"))
	for _, source := range []chunk.Chunk{c, wire} {
		got := AppendDeliver([]byte("before"), source)
		if want := append([]byte("before"), wire.Deliver()...); !bytes.Equal(got, want) {
			t.Errorf("got  %q\nwant %q", got, want)
		}
		if d := got[len("before"):]; binary.BigEndian.Uint32(d[32:]) != crc32.ChecksumIEEE(d[chunk.DeliverHeaderBytes:]) {
			t.Error("CRC does not match the entries")
		}
	}
}

func FuzzSubBatch(f *testing.F) {
	for codec := range byte(codecCount) {
		f.Add(codec, byte(1), compress(f, codec, encodeMessages("a", strings.Repeat("b", 200))))
	}
	f.Fuzz(func(t *testing.T, codec, records byte, data []byte) {
		e := makeSubBatch(codec&7, uint16(records)+1, 0, data)
		accepted := CheckEntry(e, messageBytesLimit) == nil
		size := 0
		for _, body := range readBodies(t, makeChunk(chunk.Wire, e)) {
			size += len(body)
		}
		if accepted && size > uncompressedBytesMax(e, messageBytesLimit)+e.Records() {
			t.Fatalf("unpacked %d bytes, more than the limit", size)
		}
	})
}

func TestBareMessageIsKeptInBothKindsOfChunks(t *testing.T) {
	const bare = "\x00\x53\x73\xc0\x07\x04\x40\x40\x40\xa1\x01s" + "\x00\x53\x75\xb0\x00\x00\x00\x01b" // a subject, and a wide size
	var stored mq.Content
	for _, c := range new(Unpacker).Contents(makeChunk(chunk.Wire, chunk.AppendEntry(nil, []byte(bare))), "s", messageBytesLimit) {
		stored = bytes.Clone(c)
	}
	if got := amqp10.AppendMessage(nil, stored); !bytes.HasSuffix(got, []byte(bare)) {
		t.Errorf("an AMQP 1.0 consumer gets %q, want %q at its end", got, bare)
	}
	if got := AppendDeliver(nil, makeChunk(chunk.Content, stored)); !bytes.HasSuffix(got, []byte(bare)) {
		t.Errorf("a stream consumer gets %q, want %q at its end", got, bare)
	}
}
