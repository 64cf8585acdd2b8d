package wire

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"slices"
	"testing"

	"warren/internal/costtest"
	"warren/mq"
	"warren/mq/basic"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

// FuzzDecode passes the same bytes to every decoder. It checks that none panics, that errors are suitable for
// clients, that allocation is linear in the input, and that decoded values round-trip.
func FuzzDecode(f *testing.F) {
	for _, g := range golden {
		f.Add(unhex(f, g.payload))
		f.Add(AppendMethod(nil, 1, g.method))
	}
	publish, header, body := publishFrames()
	f.Add(append(append(bytes.Clone(publish), header...), body...))
	f.Add(payload(header))
	f.Add(payload(header)[12:])
	f.Add(basic.Append(nil, basic.Properties{Present: basic.HasHeaders, Headers: mq.Table{{Key: "a"}, {Key: "BCC"}, {Key: "b"}}}))
	f.Add(nestedTable('F', 70))
	f.Add(nestedTable('A', 3))
	f.Add(unhex(f, "0000001b 0161 41 00000014 74ff 62fe 42fe 73fffe 75fffe 4cffffffffffffffff"))
	f.Add(unhex(f, "0000001a 0161 66 7f800001 0162 64 7ff0000000000001 0163 4402 00000001"))
	f.Add(unhex(f, "0000000f 0161 54 ffffffffffffffff 0162 7400"))
	f.Add(unhex(f, "0032 000a 0000 00 00 ffffffff"))
	f.Add(unhex(f, "000a 0028 00 02 6161 00")) // text in a reserved field
	f.Add(unhex(f, "01 0001 ffffffff"))
	f.Fuzz(func(t *testing.T, b []byte) {
		got := costtest.AllocatedBytes(func() {
			fuzzMethod(t, b)
			fuzzTable(t, b)
			fuzzProperties(t, b)
			fuzzHeader(t, b)
			fuzzFrames(t, b)
		})
		// The limit covers all five decoders and the re-encoding, plus a constant.
		if limit := 20*allocationFactorMax*len(b) + 1<<20; got > int64(limit) {
			t.Errorf("%d bytes allocated for %d bytes of input", got, len(b))
		}
	})
}

func checkClientError(t *testing.T, err error) {
	t.Helper()
	var e *mq.Error
	if !errors.As(err, &e) || !e.Hard() {
		t.Fatalf("got %v, want a hard *mq.Error", err)
	}
}

// fuzzMethod checks that a decoded method round-trips. It relies on each method having a single encoding.
func fuzzMethod(t *testing.T, b []byte) {
	m, err := ParseMethod(b)
	if err != nil {
		checkClientError(t, err)
		return
	}
	first := AppendMethod(nil, 1, m)
	if len(payload(first)) != len(b) && !hasReservedString(m) {
		t.Fatalf("%s: decoded %d octets, re-encoded %d", MethodName(m.ID()), len(b), len(payload(first)))
	}
	decoded, err := ParseMethod(payload(first))
	if err != nil {
		t.Fatalf("%s does not decode again: %v", MethodName(m.ID()), err)
	}
	if second := AppendMethod(nil, 1, decoded); !bytes.Equal(first, second) {
		t.Fatalf("%s: first encoding = %x, second = %x", MethodName(m.ID()), first, second)
	}
	fuzzHotPath(t, b, m)
}

// hasReservedString reports whether m has a field that is dropped when it is
// decoded and whose size may vary.
func hasReservedString(m Method) bool {
	switch m.(type) {
	case *ConnectionOpen, *ConnectionOpenOk, *ChannelOpen, *ChannelOpenOk, *BasicGetEmpty:
		return true
	}
	return false
}

func fuzzHotPath(t *testing.T, b []byte, m Method) {
	var got Method
	var err error
	switch m.(type) {
	case *BasicPublish:
		p := &BasicPublish{}
		got, err = p, ParsePublish(b, p)
	case *BasicAck:
		p := &BasicAck{}
		got, err = p, ParseAck(b, p)
	case *BasicNack:
		p := &BasicNack{}
		got, err = p, ParseNack(b, p)
	case *BasicReject:
		p := &BasicReject{}
		got, err = p, ParseReject(b, p)
	default:
		return
	}
	if err != nil || !bytes.Equal(AppendMethod(nil, 1, got), AppendMethod(nil, 1, m)) {
		t.Fatalf("hot path decodes %+v, want %+v: %v", got, m, err)
	}
}

func fuzzTable(t *testing.T, b []byte) {
	table, rest, err := fieldtable.Parse(b)
	if len(b) >= 4 && uint64(binary.BigEndian.Uint32(b)) <= uint64(len(b)-4) {
		entries := b[:4+binary.BigEndian.Uint32(b)]
		if fault := fieldtable.Check(entries); (fault == "") != (err == nil) {
			t.Fatalf("Check = %q, but Parse error = %v", fault, err)
		}
	}
	if err != nil {
		checkClientError(t, err)
		return
	}
	first := fieldtable.Append(nil, table)
	if len(first)+len(rest) != len(b) {
		t.Fatalf("input has %d octets, but %d were re-encoded and %d left over", len(b), len(first), len(rest))
	}
	decoded, _, err := fieldtable.Parse(first)
	if err != nil {
		t.Fatalf("table does not decode again: %v", err)
	}
	if second := fieldtable.Append(nil, decoded); !bytes.Equal(first, second) {
		t.Fatalf("first encoding = %x, second = %x", first, second)
	}
}

func fuzzProperties(t *testing.T, b []byte) {
	p, err := basic.Parse(b)
	mode, priority, expiration, headers, userID, peekErr := basic.PeekPublish(b)
	if err != nil {
		checkClientError(t, err)
		if peekErr == nil && fieldtable.Check(headers) == "" {
			t.Fatalf("PeekProperties accepted properties that ParseProperties rejects: %v", err)
		}
		return
	}
	if peekErr != nil || mode != p.DeliveryMode || priority != p.Priority || string(expiration) != p.Expiration ||
		string(userID) != p.UserID || p.Has(basic.HasHeaders) != (headers != nil) {
		t.Fatalf("PeekProperties = %d, %d, %q, %x, %q, %v; want the values of %+v", mode, priority, expiration, headers, userID, peekErr, p)
	}
	fuzzPeekProperty(t, b, &p)
	if first := basic.Append(nil, p); len(first) != len(b) {
		t.Fatalf("decoded %d octets, re-encoded %d", len(b), len(first))
	} else if headers == nil && !bytes.Equal(first, b) {
		t.Fatalf("encoded %x, want %x", first, b)
	}
}

func fuzzPeekProperty(t *testing.T, b []byte, p *basic.Properties) {
	c := mq.NewContent("", "", b, 0)
	if got := format.MessageID(c); p.Has(basic.HasMessageID) != (got != nil) || string(got) != p.MessageID {
		t.Fatalf("MessageID = %q, want that of %+v", got, p)
	}
	want := *p
	want.Headers = slices.DeleteFunc(slices.Clone(p.Headers), func(f mq.Field) bool { return f.Key == "BCC" })
	got, err := format.Decode(format.HideBlindKeys(c))
	if err != nil || !bytes.Equal(basic.Append(nil, got), basic.Append(nil, want)) {
		t.Fatalf("without BCC: %+v, %v; want %+v", got, err, want)
	}
}

func fuzzHeader(t *testing.T, b []byte) {
	class, bodyBytes, properties, err := ParseHeader(b)
	if err != nil {
		checkClientError(t, err)
		return
	}
	if _, err := basic.Parse(properties); err != nil {
		t.Fatalf("ParseHeader accepted invalid properties: %v", err)
	}
	b = bytes.Clone(b)
	b[2], b[3] = 0, 0 // weight
	if got := payload(AppendHeader(nil, 1, class, bodyBytes, properties)); !bytes.Equal(got, b) {
		t.Fatalf("encoded %x, want %x", got, b)
	}
}

func fuzzFrames(t *testing.T, b []byte) {
	r := NewReader(bytes.NewReader(b), FrameMin)
	var out []byte
	for {
		f, err := r.Next()
		if err == io.EOF {
			break
		}
		if err != nil {
			if err != io.ErrUnexpectedEOF {
				checkClientError(t, err)
			}
			return
		}
		out = AppendFrame(out, f)
	}
	if !bytes.Equal(out, b) {
		t.Fatalf("encoded %x, want %x", out, b)
	}
}

// nestedTable returns a table with n levels of nested tables or arrays.
func nestedTable(fieldType byte, n int) []byte {
	b := []byte{}
	for i := range n {
		entry := append([]byte{fieldType}, binary.BigEndian.AppendUint32(nil, uint32(len(b)))...)
		if fieldType == 'F' || i == n-1 {
			entry = append([]byte{0}, entry...)
		}
		b = append(entry, b...)
	}
	return append(binary.BigEndian.AppendUint32(nil, uint32(len(b))), b...)
}

// allocationFactorMax is the most that decoding may allocate per input byte: a field of two octets becomes a
// 32-byte key and value.
const allocationFactorMax = 24
