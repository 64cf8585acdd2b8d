package backup

import (
	"bytes"
	"strings"
	"testing"

	"warren/mq"
)

func TestWaitingDeadLetterEncoding(t *testing.T) {
	content := mq.Content("\x00\x00\x00\x00\x00\x02\x00\x00")
	for letter, valid := range map[mq.StoredDeadLetter]bool{
		{Reason: "rejected", Exchange: "x", Key: "k", Rekey: true}: true,
		{Reason: "expired", AtLeastOnce: true}:                     true,
		{Reason: "moved"}:                                          false,
		{Reason: "maxlen", Key: strings.Repeat("k", 256)}:          false,
	} {
		var file bytes.Buffer
		w, piece := NewWriter(&file, 1), NewPiece(&Header{}, &Queue{})
		_, _ = w.Definitions([]byte("{}")), w.Queue(&Queue{})
		for seq := range mq.Seq(2) {
			m := &mq.Stored{Seq: seq + 1, Content: content, Annotations: "a", DeadLetter: &letter}
			piece.Add(m)
			_ = w.Message(m)
		}
		if _, err := w.End(); err != nil {
			t.Fatal(err)
		}
		if _, err := Check(&file); (err == nil) != valid {
			t.Errorf("%+v: Check = %v", letter, err)
		}
		if p, err := ReadPiece(piece.Bytes()); (err == nil) != valid || valid && *p.Messages[1].DeadLetter != letter {
			t.Errorf("%+v: ReadPiece = %+v, %v", letter, p, err)
		}
	}
}
