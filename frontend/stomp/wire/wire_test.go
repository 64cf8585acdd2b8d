package wire

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"slices"
	"strings"
	"testing"
	"testing/iotest"
)

// decodeAll returns the frames of a stream as text, and the error that ends it.
func decodeAll(stream io.Reader, v Version, frameBytesMax int) (frames []string, err error) {
	r := NewReader(stream, frameBytesMax)
	r.Version = v
	for {
		f, err := r.Next()
		if err != nil {
			return frames, err
		}
		frames = append(frames, fmt.Sprintf("%s %q %q", f.Command, f.Headers, f.Body))
	}
}

var validStreams = []struct {
	name    string
	version Version
	stream  string
	want    string
}{
	{"body up to NUL", V12, "SEND\na:b\n\nhello\x00", `SEND [{"a" "b"}] "hello"`},
	{"declared length", V12, "SEND\ncontent-length: 3\n\na\x00b\x00", `SEND [{"content-length" " 3"}] "a\x00b"`},
	{"length ignored in ACK", V12, "ACK\ncontent-length:9\n\n\x00", `ACK [{"content-length" "9"}] ""`},
	{"CR LF", V12, "SEND\r\na:b\r\n\r\n\r\n\x00", `SEND [{"a" "b"}] "\r\n"`},
	{"separators", V12, "\n\r\n\x00BEGIN\n\n\x00\n\x00ABORT\n\n\x00\n", `BEGIN [] ""|ABORT [] ""`},
	{"first of repeated headers wins", V12, "SEND\na:1\na:2\nb:\n\n\x00", `SEND [{"a" "1"} {"b" ""}] ""`},
	{"escapes", V11, "SEND\na\\cb: \\n\\r\\\\n:\n\n\x00", `SEND [{"a:b" " \n\r\\n:"}] ""`},
	{"no escapes in 1.0", V10, "SEND\npath:  c:\\new\\t\n\n\x00", `SEND [{"path" "c:\\new\\t"}] ""`},
	{"backslash in a password", V12, "CONNECT\npasscode:a\\x\\c\\\n\n\x00", `CONNECT [{"passcode" "a\\x:\\"}] ""`},
}

func TestReaderDecodesFragmentedInput(t *testing.T) {
	for _, c := range validStreams {
		for _, stream := range []io.Reader{strings.NewReader(c.stream), iotest.OneByteReader(strings.NewReader(c.stream))} {
			frames, err := decodeAll(stream, c.version, 1<<20)
			if got := strings.Join(frames, "|"); got != c.want || err != io.EOF {
				t.Errorf("%s: got %s, %v; want %s", c.name, got, err, c.want)
			}
		}
	}
}

var invalidStreams = []struct{ stream, cause string }{
	{"GET / HTTP/1.1", `starts with "GET "`},
	{"AMQP\x00", `starts with "AMQP\x00"`},
	{"\x16", `starts with "\x16"`},
	{strings.Repeat("A", 33), "not a STOMP command"},
	{"SE\rND\n\n\x00", "carriage return"},
	{"SEND\na:b\n\x00", "blank line"},
	{"SEND\nsecret\n\n\x00", "name:value"},
	{"SEND\n:b\n\n\x00", "name:value"},
	{"SEND\na:\\t\n\n\x00", `header "a" has an undefined escape`},
	{"SEND\na:b\\\n\n\x00", "undefined escape"},
	{"SEND\ncontent-length:-1\n\n\x00", "not a number"},
	{"SEND\ncontent-length:1\n\nab\x00", "no NUL byte follows the 1 bytes"},
	{"SEND\ncontent-length:9223372036854775807\n\n", "maximum of 100000 bytes"},
	{"SEND\n\n" + strings.Repeat("b", 100_000), "maximum of 100000 bytes"},
	{"SEND\na:" + strings.Repeat("b", HeadBytesMax), "headers are larger"},
	{"SEND\n" + strings.Repeat("a:b\n", HeadersMax+1), "256 headers"},
}

func TestReaderErrorCause(t *testing.T) {
	for _, c := range invalidStreams {
		_, err := decodeAll(strings.NewReader(c.stream), V12, 100_000)
		if e, ok := errors.AsType[*Error](err); !ok || !strings.Contains(e.Cause, c.cause) || e.TooLarge != strings.Contains(e.Cause, "maximum") {
			t.Errorf("%.40q: got %#v, want the cause %q", c.stream, err, c.cause)
		}
	}
}

func TestReaderLimitIsExact(t *testing.T) {
	for _, frame := range []string{"SEND\n\nbody\x00", "SEND\ncontent-length:4\n\nbody\x00"} {
		if frames, err := decodeAll(strings.NewReader(frame+frame), V12, len(frame)); len(frames) != 2 {
			t.Errorf("%q at the limit: %v", frame, err)
		}
		if frames, _ := decodeAll(strings.NewReader(frame), V12, len(frame)-1); len(frames) != 0 {
			t.Errorf("%q was accepted above the limit", frame)
		}
	}
}

func TestReaderBufferGrowsAndShrinks(t *testing.T) {
	r := NewReader(strings.NewReader("SEND\ncontent-length:100000000\n\nab"), 1<<30)
	if _, err := r.Next(); err != io.ErrUnexpectedEOF || r.BufferBytes() != bufferBytesMin {
		t.Errorf("after a declared length: %v, with a buffer of %d bytes", err, r.BufferBytes())
	}
	large := strings.NewReader("SEND\n\n" + strings.Repeat("b", 1<<20) + "\x00")
	r = NewReader(io.MultiReader(large, iotest.OneByteReader(strings.NewReader(strings.Repeat(Heartbeat, 8)))), 1<<30)
	if f, err := r.Next(); err != nil || len(f.Body) != 1<<20 {
		t.Fatal(err)
	}
	if _, err := r.Next(); err != io.EOF || r.BufferBytes() != bufferBytesMin {
		t.Errorf("after heartbeats: %v, with a buffer of %d bytes", err, r.BufferBytes())
	}
}

func TestAppendEscapesByVersion(t *testing.T) {
	f := Frame{Command: "MESSAGE", Body: []byte("x"), Headers: []Header{
		{"a:b", "c:\\\n\r"}, {"content-length", "7"}, {"nul", "\x00"}, {"\x00", "nul"}, {"", "empty"},
	}}
	for v, header := range []string{V10: `a\cb:c:\\n\r`, V11: `a\cb:c\c\\\n\r`, V12: `a\cb:c\c\\\n\r`} {
		if got, want := string(Append(nil, Version(v), &f)), "MESSAGE\n"+header+"\ncontent-length:1\n\nx\x00\n"; got != want {
			t.Errorf("%v: got %q, want %q", Version(v), got, want)
		}
	}
}

// FuzzReader checks that the result does not depend on fragmentation, and that the buffer stays bounded.
func FuzzReader(f *testing.F) {
	for _, c := range validStreams {
		f.Add([]byte(c.stream), uint8(c.version), uint16(1000))
	}
	for _, c := range invalidStreams {
		f.Add([]byte(c.stream[:min(len(c.stream), 2000)]), uint8(V12), uint16(1500))
	}
	f.Fuzz(func(t *testing.T, stream []byte, version uint8, limit uint16) {
		v := Version(version % 3)
		wholeFrames, err := decodeAll(bytes.NewReader(stream), v, int(limit))
		bytewiseFrames, bytewiseErr := decodeAll(iotest.OneByteReader(bytes.NewReader(stream)), v, int(limit))
		if !slices.Equal(wholeFrames, bytewiseFrames) || err.Error() != bytewiseErr.Error() {
			t.Fatalf("whole: %q, %v; byte by byte: %q, %v", wholeFrames, err, bytewiseFrames, bytewiseErr)
		}
		r := NewReader(bytes.NewReader(stream), int(limit))
		for err = nil; err == nil; _, err = r.Next() {
			if r.BufferBytes() > max(bufferBytesMin, 2*min(len(stream), int(limit))) {
				t.Fatalf("the buffer grew to %d bytes, more than twice the input", r.BufferBytes())
			}
		}
	})
}

// FuzzAppend checks that no header or body changes the structure of its frame.
func FuzzAppend(f *testing.F) {
	f.Add("a:b", "\\n\n\nSEND\n\n", []byte("\x00body"), uint8(V12))
	f.Add("\r", "\x00", []byte{}, uint8(V10))
	f.Fuzz(func(t *testing.T, name, value string, body []byte, version uint8) {
		if len(name)+len(value) > HeadBytesMax/4 {
			return
		}
		v, h := Version(version%3), Header{name, value}
		r := NewReader(bytes.NewReader(Append(nil, v, &Frame{Command: "SEND", Headers: []Header{h}, Body: body})), 1<<30)
		r.Version = v
		got, err := r.Next()
		if err != nil || !bytes.Equal(got.Body, body) || len(got.Headers) > 1+min(len(body), 1) {
			t.Fatalf("decoded %q, %v; want the same body and no additional header", got, err)
		}
		if omitted := name == "" || name == "content-length" || strings.Contains(name+value, "\x00"); v > V10 && !omitted && got.Headers[0] != h {
			t.Fatalf("got %q, want %q", got.Headers[0], h)
		}
		if _, err := r.Next(); err != io.EOF {
			t.Fatalf("after the frame: %v", err)
		}
	})
}
