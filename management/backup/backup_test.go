package backup

import (
	"bytes"
	"encoding/binary"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"warren/mq"
)

func newStoredMessage(seq mq.Seq, body string) mq.Stored {
	return mq.Stored{Seq: seq, Flags: 1, Priority: 3, ExpiryMs: 5000, Content: append(mq.NewContent("x", "k", []byte{0, 0}, len(body)), body...)}
}

// sampleBackup returns a backup of two queues, and its contents.
func sampleBackup(t *testing.T) (file []byte, queues []Queue, messages []mq.Stored) {
	t.Helper()
	var out bytes.Buffer
	w := NewWriter(&out, 1000)
	if err := w.Definitions([]byte(`{"queues":[]}`)); err != nil {
		t.Fatal(err)
	}
	queues = []Queue{{ID: 5, VHost: "/", Name: "q", Messages: 2}, {ID: 7, VHost: "v", Name: "late", Kind: KindDelayed, Messages: 1}}
	messages = []mq.Stored{newStoredMessage(1, "a"), newStoredMessage(4, strings.Repeat("b", 200)), newStoredMessage(2, "")}
	messages[1].Delivered, messages[1].Failed, messages[1].Acquired, messages[1].DueMs = true, 2, 3, 9000
	for i := range messages {
		if i != 1 {
			if err := w.Queue(&queues[i/2]); err != nil {
				t.Fatal(err)
			}
		}
		if err := w.Message(&messages[i]); err != nil {
			t.Fatal(err)
		}
	}
	if n, err := w.End(); err != nil || n != 3 {
		t.Fatal(n, err)
	}
	return out.Bytes(), queues, messages
}

func TestWriteReadRoundTrip(t *testing.T) {
	file, queues, want := sampleBackup(t)
	c, err := Check(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	if c.CreatedMs != 1000 || string(c.Definitions) != `{"queues":[]}` || !reflect.DeepEqual(c.Queues, queues) || c.Messages != 3 {
		t.Errorf("contents = %+v, want those of the sample backup", c)
	}
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	for i := 0; ; {
		x, err := r.Next()
		if err != nil {
			if i != len(want) {
				t.Errorf("unexpected message count %d (error: %v)", i, err)
			}
			return
		}
		if x.Message != nil {
			if !reflect.DeepEqual(*x.Message, want[i]) {
				t.Errorf("message %d: got %+v, want %+v", i, *x.Message, want[i])
			}
			i++
		}
	}
}

func TestCheckDetectsTruncationAndCorruption(t *testing.T) {
	file, _, _ := sampleBackup(t)
	for n := range file {
		if _, err := Check(bytes.NewReader(file[:n])); err == nil {
			t.Fatalf("Check accepted a file truncated to %d bytes", n)
		}
		corrupted := bytes.Clone(file)
		corrupted[n] ^= 1 << (n % 8)
		if _, err := Check(bytes.NewReader(corrupted)); err == nil {
			t.Fatalf("Check accepted a bit flip in byte %d", n)
		}
	}
	if _, err := Check(bytes.NewReader(append(file, 0))); err == nil {
		t.Error("Check accepted trailing data")
	}
	if _, err := Check(strings.NewReader("PGDMP\x01")); err == nil || errors.Is(err, errDamaged) {
		t.Errorf("foreign file: err = %v, want an error other than errDamaged", err)
	}
	binary.LittleEndian.PutUint32(file[len(magic):], version+1)
	if _, err := Check(bytes.NewReader(file)); err == nil || !strings.Contains(err.Error(), "use a newer version") {
		t.Errorf("newer version: err = %v, want advice to use a newer version", err)
	}
}

func TestAbortedBackupReportsReason(t *testing.T) {
	var out bytes.Buffer
	w := NewWriter(&out, 1)
	w.Abort(errors.New("node2 is gone"))
	if _, err := Check(&out); err == nil || !strings.Contains(err.Error(), "node2 is gone") {
		t.Errorf("Check error = %v, want the reason for the abort", err)
	}
}

func TestRestorePreservesRemainingTTL(t *testing.T) {
	file, queues, messages := sampleBackup(t)
	r, err := NewReader(bytes.NewReader(file))
	if err != nil {
		t.Fatal(err)
	}
	for i, want := range []int64{104_000, 5000} { // 4 s of TTL remain; the delayed message stays due at 5 s
		p := NewPiece(&r.Header, &queues[i])
		p.Add(&messages[0])
		got, err := ReadPiece(p.Bytes())
		if err != nil {
			t.Fatal(err)
		}
		got.ShiftExpiry(100_000)
		if got.Queue.Name != queues[i].Name || got.ID != r.ID || len(got.Messages) != 1 || got.Messages[0].ExpiryMs != want {
			t.Errorf("got %+v, want it to expire at %d", got, want)
		}
		if _, err := ReadPiece(p.Bytes()[:len(p.Bytes())-1]); err == nil {
			t.Error("ReadPiece accepted a truncated piece")
		}
	}
}

func TestCheckMergesRecurringQueue(t *testing.T) {
	var out bytes.Buffer
	w, queues := NewWriter(&out, 1000), []Queue{{ID: 5, Name: "a", Messages: 2}, {ID: 7, Name: "b", Messages: 1}}
	_ = w.Definitions([]byte(`{}`)) // End returns any error
	for i := range 3 {
		_ = w.Queue(&queues[i%2])
		_ = w.Message(new(newStoredMessage(mq.Seq(i+1), "m")))
	}
	if _, err := w.End(); err != nil {
		t.Fatal(err)
	}
	if c, err := Check(&out); err != nil || !reflect.DeepEqual(c.Queues, queues) {
		t.Errorf("Check = %+v, %v, want the queues %+v", c, err, queues)
	}
}

func TestOnlyPartialBackupNamesOmittedQueues(t *testing.T) {
	omitted := []Queue{{ID: 9, VHost: "v", Name: "q"}, {ID: 10, VHost: "v", Name: "s", Kind: KindStream}}
	write := func(partial bool, omitted []Queue) []byte {
		var out bytes.Buffer
		w := (&Header{Streams: true, Partial: partial}).Writer(&out)
		err := w.Definitions([]byte("{}"))
		for i := range omitted {
			err = errors.Join(err, w.Omitted(&omitted[i]))
		}
		if _, endErr := w.End(); err != nil || endErr != nil {
			t.Fatal(err, endErr)
		}
		return out.Bytes()
	}
	file := write(true, omitted)
	c, err := Check(bytes.NewReader(file))
	if err != nil || !c.Partial || !slices.Equal(c.Omitted, omitted) || len(c.Queues) != 0 {
		t.Fatalf("Check = %+v, %v; want a partial backup that omits %v", c, err, omitted)
	}
	if v := binary.LittleEndian.Uint32(file[len(magic):]); v <= versionWithStreams {
		t.Errorf("a partial backup has version %d, which is that of a complete one", v)
	}
	if v := binary.LittleEndian.Uint32(NewPiece(&c.Header, &omitted[0]).Bytes()[len(magic):]); v != versionWithStreams {
		t.Errorf("a piece has version %d, want that of a complete backup", v)
	}
	for name, file := range map[string][]byte{"complete with omissions": write(false, omitted), "partial without omissions": write(true, nil)} {
		if _, err := Check(bytes.NewReader(file)); !errors.Is(err, errDamaged) {
			t.Errorf("%s: err = %v, want %v", name, err, errDamaged)
		}
	}
}
