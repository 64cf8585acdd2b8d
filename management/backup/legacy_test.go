package backup

import (
	"bytes"
	"testing"
)

func appendNotice(dst []byte, text string) []byte {
	return appendRecord(dst, recordAborted, func(b []byte) []byte { return append(b, text...) })
}

func TestNoticesAreSkipped(t *testing.T) {
	for _, notice := range []string{amqp10Notice, deadLetterNotice, originNotice} {
		m := newStoredMessage(1, "a")

		var file bytes.Buffer
		w := NewWriter(&file, 1)
		_, _ = w.Definitions([]byte("{}")), w.Queue(&Queue{})
		w.buf = appendNotice(w.buf, notice)
		_ = w.Message(&m)
		if _, err := w.End(); err != nil {
			t.Fatal(err)
		}
		if c, err := Check(&file); err != nil || c.Messages != 1 {
			t.Errorf("%s: Check = %+v, %v", notice, c, err)
		}

		piece := NewPiece(&Header{}, &Queue{})
		piece.b = appendNotice(piece.b, notice)
		piece.Add(&m)
		if p, err := ReadPiece(piece.Bytes()); err != nil || len(p.Messages) != 1 {
			t.Errorf("%s: ReadPiece = %+v, %v", notice, p, err)
		}
	}
}
