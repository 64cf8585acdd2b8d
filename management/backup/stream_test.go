package backup

import (
	"bytes"
	"errors"
	"io"
	"os"
	"testing"

	"warren/fsm/queue"
	"warren/fsm/stream"
	"warren/mq/chunk"
)

func newPart(step, first uint64) stream.Part {
	h := chunk.Header{Kind: chunk.Wire, FilterBytes: 16, Entries: 1, Records: 1, TimeMs: 900, Epoch: 2, First: first}
	return stream.Part{Step: step, Chunk: chunk.Append(nil, h, []chunk.Record{{Data: chunk.AppendEntry(nil, []byte("m"))}})}
}

func encodeBackup(h *Header, records []Record) []byte {
	var out bytes.Buffer
	w := h.Writer(&out) // a Buffer returns no errors
	for _, x := range records {
		switch {
		case x.Queue != nil:
			_ = w.Queue(x.Queue)
		case x.Message != nil:
			_ = w.Message(x.Message)
		case x.Part != nil:
			_ = w.Part(*x.Part)
		default:
			_ = w.Definitions(x.Definitions)
		}
	}
	_, _ = w.End()
	return out.Bytes()
}

// Each golden file was written by the first build that supported its format version. Never regenerate the
// files.
func TestGoldenFilesRoundTrip(t *testing.T) {
	for name, streams := range map[string]bool{"testdata/version1.backup": false, "testdata/version2.backup": true} {
		file, err := os.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		contents, err := Check(bytes.NewReader(file))
		if err != nil || contents.Streams != streams || contents.Messages != 3 {
			t.Fatalf("%s: contents = %+v, %v; want 3 messages", name, contents, err)
		}
		var records []Record
		for n := 1; ; n++ { // a record is valid only until the next read from its Reader
			r, _ := NewReader(bytes.NewReader(file))
			var x Record
			for range n {
				x, err = r.Next()
			}
			if errors.Is(err, io.EOF) {
				break
			}
			records = append(records, x)
		}
		if !bytes.Equal(encodeBackup(&contents.Header, records), file) {
			t.Errorf("%s: rewritten file differs", name)
		}
	}
}

func TestInvalidRecordsRejected(t *testing.T) {
	q, s := &Queue{Name: "q"}, &Queue{Name: "s", Kind: KindStream}
	corruptPart := newPart(0, 5)
	corruptPart.Chunk[len(corruptPart.Chunk)-1]++
	for name, tt := range map[string]struct {
		streams bool
		queue   *Queue
		records []Record
		valid   bool
	}{
		"valid":               {true, s, []Record{{Part: new(newPart(0, 5))}, {Part: new(newPart(1, 6))}}, true},
		"stream in version 1": {false, s, nil, false},
		"message of a stream": {true, s, []Record{{Message: new(newStoredMessage(1, "m"))}}, false},
		"part of a queue":     {true, q, []Record{{Part: new(newPart(0, 5))}}, false},
		"invalid chunk":       {true, s, []Record{{Part: &corruptPart}}, false},
		"missing step":        {true, s, []Record{{Part: new(newPart(0, 5))}, {Part: new(newPart(2, 6))}}, false},
		"missing offset":      {true, s, []Record{{Part: new(newPart(0, 5))}, {Part: new(newPart(1, 7))}}, false},
	} {
		h := NewHeader(1, tt.streams)
		p := NewPiece(h, tt.queue)
		for _, x := range tt.records {
			if x.Part != nil {
				p.AddPart(*x.Part)
			} else {
				p.Add(x.Message)
			}
		}
		_, fileErr := Check(bytes.NewReader(encodeBackup(h, append([]Record{{Definitions: []byte("{}")}, {Queue: tt.queue}}, tt.records...))))
		if _, pieceErr := ReadPiece(p.Bytes()); (fileErr == nil) != tt.valid || (pieceErr == nil) != tt.valid {
			t.Errorf("%s: wrong validation result: file error = %v, piece error = %v", name, fileErr, pieceErr)
		}
	}
}

func TestFlagOfStreamCommandsIsNeverInABackup(t *testing.T) {
	m := newStoredMessage(1, "c")
	m.Flags = queue.Undone
	if _, err := readMessage(append(m.AppendHead(nil), m.Content...)); err == nil {
		t.Error("a message with that flag was accepted")
	}

	if read, err := readMessage(appendMessage(nil, &m)); err != nil || read.Flags != queue.Undone {
		t.Errorf("an undone message has the flags %d: %v", read.Flags, err)
	}
}
