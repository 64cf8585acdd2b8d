package backup

import (
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"hash"
	"io"

	"warren/fsm/fork"
	"warren/fsm/stream"
	"warren/mq"
)

// Writer writes a backup. After an error it writes nothing more.
type Writer struct {
	out      io.Writer
	sum      hash.Hash
	messages uint64
	buf      []byte
	err      error
}

// flushThresholdBytes is the buffer size at which the output is flushed.
const flushThresholdBytes = 256 << 10

// NewWriter starts a backup without streams, with the given creation time.
func NewWriter(out io.Writer, nowMs int64) *Writer { return NewHeader(nowMs, false).Writer(out) }

// NewHeader returns the header of a new backup.
func NewHeader(nowMs int64, streams bool) *Header {
	h := &Header{CreatedMs: nowMs, Streams: streams}
	rand.Read(h.ID[:]) // never fails
	return h
}

// Writer starts a backup with this header.
func (h *Header) Writer(out io.Writer) *Writer {
	return &Writer{out: out, sum: sha256.New(), buf: h.append(nil)}
}

// Definitions adds the definitions file.
func (w *Writer) Definitions(text []byte) error {
	return w.writeRecord(recordDefinitions, func(b []byte) []byte { return append(b, text...) })
}

// Omitted names a queue whose messages a partial backup lacks. It must precede the first call of Queue.
func (w *Writer) Omitted(q *Queue) error { return w.writeRecord(recordOmitted, q.append) }

// Queue starts the messages of a queue.
func (w *Writer) Queue(q *Queue) error { return w.writeRecord(recordQueue, q.append) }

// Origin identifies the next message or part, which was captured on its way out of a queue.
func (w *Writer) Origin(m *fork.Message) error {
	return w.writeRecord(recordOrigin, m.AppendTo)
}

// Message adds the queue's next message.
func (w *Writer) Message(m *mq.Stored) error {
	w.messages++
	return w.writeRecord(recordMessage, func(b []byte) []byte { return appendMessage(b, m) })
}

// Part adds the stream's next part.
func (w *Writer) Part(p stream.Part) error {
	w.messages += uint64(p.Messages())
	return w.writeRecord(recordPart, p.Append)
}

// End completes the backup, and returns its number of messages.
func (w *Writer) End() (messages uint64, err error) {
	w.flush()
	sum := w.sum.Sum(nil)
	if err := w.writeRecord(recordEnd, func(b []byte) []byte { return append(binary.LittleEndian.AppendUint64(b, w.messages), sum...) }); err != nil {
		return 0, err
	}
	w.flush()
	return w.messages, w.err
}

// Abort ends an incomplete backup with a record that holds the reason.
func (w *Writer) Abort(reason error) {
	_ = w.writeRecord(recordAborted, func(b []byte) []byte { return append(b, reason.Error()...) })
	w.flush()
}

func (w *Writer) writeRecord(kind byte, payload func([]byte) []byte) error {
	if w.buf = appendRecord(w.buf, kind, payload); len(w.buf) >= flushThresholdBytes {
		w.flush()
	}
	return w.err
}

func (w *Writer) flush() {
	if w.err == nil {
		w.sum.Write(w.buf)
		_, w.err = w.out.Write(w.buf)
	}
	if w.buf = w.buf[:0]; cap(w.buf) > 4*flushThresholdBytes {
		w.buf = nil
	}
}
