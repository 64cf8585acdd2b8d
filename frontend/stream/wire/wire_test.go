package wire

import (
	"bytes"
	"encoding/hex"
	"io"
	"reflect"
	"strings"
	"testing"
	"testing/iotest"

	"warren/mq"
	"warren/mq/chunk"
)

var (
	header           = Header{Correlation: 7}
	sampleProperties = Properties{{Key: "k", Value: "v"}}
)

const samplePropertiesHex = " 00000001 00016b 000176"

// examples pairs each command with its encoding according to the protocol's grammar, without the size prefix.
var examples = []struct {
	cmd Command
	hex string
}{
	{&DeclarePublisher{header, 1, "r", "s"}, "0001 0001 00000007 01 000172 000173"},
	{&Publish{Publisher: 1, Entries: []mq.StreamEntry{{ID: 2, Entry: chunk.AppendEntry(nil, []byte("m"))}}}, "0002 0001 01 00000001 0000000000000002 00000001 6d"},
	{
		&Publish{Filtered: true, Entries: []mq.StreamEntry{{Filter: []byte("f"), Entry: chunk.Entry{0, 0, 0, 0}}, {Entry: chunk.Entry{0x90, 0, 2, 0, 0, 0, 9, 0, 0, 0, 1, 5}}}},
		"0002 0002 00 00000002 0000000000000000 000166 00000000 0000000000000000 ffff 90 0002 00000009 00000001 05",
	},
	{&PublishConfirm{1, []uint64{2}}, "0003 0001 01 00000001 0000000000000002"},
	{&PublishError{1, []Failure{{2, PublisherDoesNotExist}}}, "0004 0001 01 00000001 0000000000000002 0012"},
	{&QueryPublisherSequence{header, "r", "s"}, "0005 0001 00000007 000172 000173"},
	{&DeletePublisher{header, 1}, "0006 0001 00000007 01"},
	{&Subscribe{header, 1, "s", OffsetSpec{OffsetAbsolute, 3}, 4, sampleProperties}, "0007 0001 00000007 01 000173 0004 0000000000000003 0004" + samplePropertiesHex},
	{&Deliver{1, true, 2, make([]byte, 48)}, "0008 0002 01 0000000000000002" + strings.Repeat("00", 48)},
	{&Credit{1, 2}, "0009 0001 01 0002"},
	{&CreditResponse{SubscriptionIDDoesNotExist, 1}, "8009 0001 0004 01"},
	{&StoreOffset{"r", "s", 3}, "000a 0001 000172 000173 0000000000000003"},
	{&QueryOffset{header, "r", "s"}, "000b 0001 00000007 000172 000173"},
	{&Response{To: KeyQueryOffset, Correlation: 7, Code: NoOffset}, "800b 0001 00000007 0013 0000000000000000"},
	{&Unsubscribe{header, 1}, "000c 0001 00000007 01"},
	{&Create{header, "s", sampleProperties}, "000d 0001 00000007 000173" + samplePropertiesHex},
	{&Delete{header, "s"}, "000e 0001 00000007 000173"},
	{&Metadata{header, []string{"s"}}, "000f 0001 00000007 00000001 000173"},
	{
		&MetadataResponse{7, []Broker{{1, "h", 2}}, []StreamMetadata{{"s", OK, 1, []uint16{3}}}},
		"800f 0001 00000007 00000001 0001 000168 00000002 00000001 000173 0001 0001 00000001 0003",
	},
	{&MetadataUpdate{StreamNotAvailable, "s"}, "0010 0001 0006 000173"},
	{&PeerProperties{header, sampleProperties}, "0011 0001 00000007" + samplePropertiesHex},
	{&SaslHandshake{header}, "0012 0001 00000007"},
	{&SaslAuthenticate{header, "m", []byte{1}}, "0013 0001 00000007 00016d 00000001 01"},
	{&Tune{1, 2}, "0014 0001 00000001 00000002"},
	{&Open{header, "/"}, "0015 0001 00000007 00012f"},
	{&Response{To: KeyOpen, Correlation: 7, Code: OK, Properties: sampleProperties}, "8015 0001 00000007 0001" + samplePropertiesHex},
	{&Close{header, FrameTooLarge, "r"}, "0016 0001 00000007 000e 000172"},
	{&Heartbeat{}, "0017 0001"},
	{&Route{header, "k", "s"}, "0018 0001 00000007 00016b 000173"},
	{&Partitions{header, "s"}, "0019 0001 00000007 000173"},
	{&ConsumerUpdate{header, 1, true}, "001a 0001 00000007 01 01"},
	{&Response{To: KeyConsumerUpdate, Correlation: 7, Code: OK, Offset: OffsetSpec{Type: OffsetNext}}, "801a 0001 00000007 0001 0003"},
	{&ExchangeCommandVersions{header, []VersionRange{{KeyDeliver, 1, 2}}}, "001b 0001 00000007 00000001 0008 0001 0002"},
	{&StreamStats{header, "s"}, "001c 0001 00000007 000173"},
	{&Response{To: KeyStreamStats, Code: OK, Statistics: []Statistic{{"k", -1}}}, "801c 0001 00000000 0001 00000001 00016b ffffffffffffffff"},
	{&CreateSuperStream{header, "s", []string{"p"}, []string{"k"}, sampleProperties}, "001d 0001 00000007 000173 00000001 000170 00000001 00016b" + samplePropertiesHex},
	{&DeleteSuperStream{header, "s"}, "001e 0001 00000007 000173"},
	{&ResolveOffsetSpec{header, "s", OffsetSpec{Type: OffsetLast}, sampleProperties}, "001f 0001 00000007 000173 0002" + samplePropertiesHex},
}

func decodeBytes(b []byte) (Command, error) {
	f, err := NewReader(bytes.NewReader(b), 1<<20).Next()
	if err != nil {
		return nil, err
	}
	return Decode(f)
}

func TestCommandEncoding(t *testing.T) {
	for _, e := range examples {
		b := Append(nil, e.cmd)
		if got, want := hex.EncodeToString(b[sizeBytes:]), strings.ReplaceAll(e.hex, " ", ""); got != want {
			t.Errorf("%s: got %s, want %s", e.cmd.Key(), got, want)
		}
		if got, err := decodeBytes(b); err != nil || !reflect.DeepEqual(got, e.cmd) {
			t.Errorf("%s: decoded as %+v, %v", e.cmd.Key(), got, err)
		}
	}
}

func TestInvalidFrameErrorCodes(t *testing.T) {
	for input, want := range map[string]Code{
		"ffffffff":                             FrameTooLarge,
		"00000002 0017":                        UnknownFrame,
		"00000004 0020 0001":                   UnknownFrame,
		"00000004 0017 0002":                   UnknownFrame,
		"0000000a 0015 0001 00000007 fffe":     UnknownFrame, // a negative length
		"0000000c 000f 0001 00000007 ffffffff": UnknownFrame, // more elements than bytes
		"0000000a 0002 0001 01 00000000 00":    UnknownFrame, // bytes after the last entry
		"0000001c 0002 0001 01 00000001 0000000000000001 80 0000 00000000 00000000": UnknownFrame, // an empty sub-batch
	} {
		b, _ := hex.DecodeString(strings.ReplaceAll(input, " ", ""))
		if _, err := decodeBytes(b); CodeOf(err) != want {
			t.Errorf("%s: got %v, want code %d", input, err, want)
		}
	}
}

func TestReaderBufferGrowsAndShrinks(t *testing.T) {
	r := NewReader(bytes.NewReader([]byte{0, 0xFF, 0, 0, 0, 1}), 1<<30)
	if _, err := r.Next(); err != io.ErrUnexpectedEOF || r.BufferBytes() > 2*readBytesMin {
		t.Errorf("buffer = %d bytes for a large declared size, err = %v", r.BufferBytes(), err)
	}
	large, small := Append(nil, &SaslAuthenticate{Data: make([]byte, 3<<20)}), Append(nil, &Heartbeat{})
	r = NewReader(io.MultiReader(bytes.NewReader(large), bytes.NewReader(small), bytes.NewReader(small)), 1<<30)
	for range 3 {
		if _, err := r.Next(); err != nil {
			t.Fatal(err)
		}
	}
	if r.BufferBytes() > 2*readBytesMin {
		t.Errorf("an idle reader keeps %d bytes", r.BufferBytes())
	}
}

// FuzzFrames checks that the sizes of reads do not matter, and that a decoded command survives encoding.
func FuzzFrames(f *testing.F) {
	for _, e := range examples {
		f.Add(Append(Append(nil, e.cmd), &Heartbeat{}))
	}
	f.Fuzz(func(t *testing.T, input []byte) {
		wholeReader, bytewiseReader := NewReader(bytes.NewReader(input), 1<<16), NewReader(iotest.OneByteReader(bytes.NewReader(input)), 1<<16)
		for {
			frame, err := wholeReader.Next()
			if other, otherErr := bytewiseReader.Next(); !reflect.DeepEqual(frame, other) || !reflect.DeepEqual(err, otherErr) {
				t.Fatalf("whole input: %v, %v; byte by byte: %v, %v", frame, err, other, otherErr)
			}
			if err != nil {
				return
			}
			if cmd, err := Decode(frame); err == nil {
				encoded := Append(nil, cmd)
				if redecoded, err := decodeBytes(encoded); err != nil || !bytes.Equal(Append(nil, redecoded), encoded) {
					t.Fatalf("round trip changed %+v to %+v, err = %v", cmd, redecoded, err)
				}
			}
		}
	})
}
