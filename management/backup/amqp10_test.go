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

func TestAMQP10MessagesAreReadBack(t *testing.T) {
	plain, annotated, native := newStoredMessage(1, "a"), newStoredMessage(1, "b"), newStoredMessage(1, "")
	annotated.Delivered, annotated.Annotations = true, string(amqp10.AppendAnnotation(nil, "x-a", "b"))
	native.Content = amqp10.FromStream(nil, []byte("\x00\x53\x75\xa0\x01c"), "q")
	contentPart := func(c mq.Content) *stream.Part {
		h := chunk.Header{Kind: chunk.Content, FilterBytes: 16, Entries: 1, Records: 1, TimeMs: 900, Epoch: 2}
		return &stream.Part{Chunk: chunk.Append(nil, h, []chunk.Record{{Data: c}})}
	}
	for name, record := range map[string]Record{
		"AMQP 0-9-1":             {Message: &plain},
		"annotated":              {Message: &annotated},
		"AMQP 1.0":               {Message: &native},
		"AMQP 0-9-1 in a stream": {Part: contentPart(plain.Content)},
		"AMQP 1.0 in a stream":   {Part: contentPart(native.Content)},
		"the stream protocol":    {Part: new(newPart(0, 0))},
	} {
		h, q := NewHeader(1000, true), &Queue{ID: 1, VHost: "/", Name: "q"}
		if record.Part != nil {
			q.Kind = KindStream
		}
		file, piece := encodeBackup(h, []Record{{Definitions: []byte("{}")}, {Queue: q}, record}), NewPiece(h, q)
		if record.Part != nil {
			piece.AddPart(*record.Part)
		} else {
			piece.Add(record.Message)
		}
		if p, err := ReadPiece(piece.Bytes()); err != nil || len(p.Messages)+len(p.Parts) != 1 {
			t.Errorf("%s: ReadPiece = %+v, %v", name, p, err)
		}
		r, err := NewReader(bytes.NewReader(file))
		var x Record
		for i := 0; i < 3 && err == nil; i++ {
			x, err = r.Next()
		}
		if err != nil || !reflect.DeepEqual(x, record) {
			t.Fatalf("%s: read %+v, %v; want %+v", name, x, err, record)
		}
		if _, err := r.Next(); !errors.Is(err, io.EOF) {
			t.Errorf("%s: %v after the last message, want the end", name, err)
		}
	}
}
