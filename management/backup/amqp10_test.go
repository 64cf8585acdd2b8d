package backup

import (
	"bytes"
	"errors"
	"io"
	"reflect"
	"testing"

	"warren/fsm/stream"
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/chunk"
)

// An older build stops at the notice, so it must precede every message that the build would misread, and must be
// absent if there is none.
func TestNoticePrecedesAMQP10Messages(t *testing.T) {
	plain, annotated, native := newStoredMessage(1, "a"), newStoredMessage(1, "b"), newStoredMessage(1, "")
	annotated.Delivered, annotated.Annotations = true, string(amqp10.AppendAnnotation(nil, "x-a", "b"))
	native.Content = amqp10.FromStream(nil, []byte("\x00\x53\x75\xa0\x01c"), "q")
	contentPart := func(c mq.Content) *stream.Part {
		h := chunk.Header{Kind: chunk.Content, FilterBytes: 16, Entries: 1, Records: 1, TimeMs: 900, Epoch: 2}
		return &stream.Part{Chunk: chunk.Append(nil, h, []chunk.Record{{Data: c}})}
	}
	for name, c := range map[string]struct {
		record     Record
		wantNotice bool
	}{
		"AMQP 0-9-1":             {Record{Message: &plain}, false},
		"annotated":              {Record{Message: &annotated}, true},
		"AMQP 1.0":               {Record{Message: &native}, true},
		"AMQP 0-9-1 in a stream": {Record{Part: contentPart(plain.Content)}, false},
		"AMQP 1.0 in a stream":   {Record{Part: contentPart(native.Content)}, true},
		"the stream protocol":    {Record{Part: new(newPart(0, 0))}, false},
	} {
		h, q := NewHeader(1000, true), &Queue{ID: 1, VHost: "/", Name: "q"}
		if c.record.Part != nil {
			q.Kind = KindStream
		}
		file, piece := encodeBackup(h, []Record{{Definitions: []byte("{}")}, {Queue: q}, c.record}), NewPiece(h, q)
		var record []byte
		if c.record.Part != nil {
			piece.AddPart(*c.record.Part)
			record = appendRecord(nil, recordPart, c.record.Part.Append)
		} else {
			piece.Add(c.record.Message)
			record = appendRecord(nil, recordMessage, func(b []byte) []byte { return append(c.record.Message.AppendHead(b), c.record.Message.Content...) })
		}
		for _, b := range [][]byte{file, piece.Bytes()} {
			if got := bytes.Contains(b, append(new(notices).appendOnce(nil, amqp10Notice), record...)); got != c.wantNotice {
				t.Errorf("%s: has the notice = %v", name, got)
			}
		}
		if p, err := ReadPiece(piece.Bytes()); err != nil || p.NeedsAMQP10() != c.wantNotice || len(p.Messages)+len(p.Parts) != 1 {
			t.Errorf("%s: ReadPiece = %+v, %v", name, p, err)
		}
		r, err := NewReader(bytes.NewReader(file))
		var x Record
		for i := 0; i < 3 && err == nil; i++ {
			x, err = r.Next()
		}
		if err != nil || !reflect.DeepEqual(x, c.record) {
			t.Fatalf("%s: read %+v, %v; want %+v", name, x, err, c.record)
		}
		if _, err := r.Next(); !errors.Is(err, io.EOF) {
			t.Errorf("%s: %v after the last message, want the end", name, err)
		}
	}
}
