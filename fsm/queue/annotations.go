package queue

import (
	"encoding/binary"
	"errors"
	"hash/crc32"
	"slices"

	"warren/mq"
)

// A consumer may annotate a message that it returns or rejects (mq.Settlement.Annotations). The stored message
// is immutable, so the annotations are part of its Note. The state machine does not interpret them.
//
// Annotations are in memory and in every snapshot, so their total size is limited. A message whose new
// annotations do not fit keeps its old ones. The limits decide the state, so they must not change.
const (
	// annotationsBytesMax is the limit for one message: that of its returns, plus that of a reject.
	annotationsBytesMax      = 8 << 10
	queueAnnotationsBytesMax = 16 << 20 // a relocation sends them in one frame
	groupAnnotationsBytesMax = 64 << 20
	// annotationsOverheadBytes is counted for each annotated message.
	annotationsOverheadBytes = 16
)

// Annotated holds all annotations of a message after the return that raises its Note.Acquired to Acquired.
type Annotated struct {
	Seq         mq.Seq
	Acquired    uint32
	Annotations string
}

// AppendAnnotate appends the annotations of returned messages of q. It must directly precede the part that
// counts these returns. It affects only messages whose return is not counted yet, so a repeated or late part
// cannot replace the annotations of a later return.
//
//	uvarint len | ...: uvarint queue | n x (uvarint seq | uvarint acquired | uvarint len | annotations)
func AppendAnnotate(dst []byte, q mq.QueueID, annotated []Annotated) []byte {
	b := binary.AppendUvarint(nil, uint64(q))
	for _, a := range annotated {
		b = appendAnnotations(binary.AppendUvarint(binary.AppendUvarint(b, uint64(a.Seq)), uint64(a.Acquired)), a.Annotations)
	}
	return append(binary.AppendUvarint(append(dst, partAnnotate), uint64(len(b))), b...)
}

// AppendRejectAnnotated is like AppendReject, but also prepends annotations to those of each message.
//
//	uvarint len | ...: uvarint len | annotations | a range
func AppendRejectAnnotated(dst []byte, q mq.QueueID, first, last mq.Seq, annotations []byte) []byte {
	_, rangePayload, _, _ := nextPart(AppendReject(nil, q, first, last))
	b := append(appendAnnotations(nil, string(annotations)), rangePayload...)
	return append(binary.AppendUvarint(append(dst, byte(RejectAnnotated)), uint64(len(b))), b...)
}

func appendAnnotations(dst []byte, annotations string) []byte {
	return append(binary.AppendUvarint(dst, uint64(len(annotations))), annotations...)
}

// parseAnnotations decodes annotations that are not empty. rest is nil if b is malformed.
func parseAnnotations(b []byte) (annotations, rest []byte) {
	n, b := uvarint(b)
	if n == 0 || n > annotationsBytesMax || n > uint64(len(b)) {
		return nil, nil
	}
	return b[:n], b[n:]
}

// splitAnnotations splits the payload of a Settle, a Reject or a RejectAnnotated into its annotations and its
// range. The range is nil if the annotations are malformed.
func splitAnnotations(kind OpKind, payload []byte) (annotations, rangePayload []byte) {
	if kind != RejectAnnotated {
		return nil, payload
	}
	return parseAnnotations(payload)
}

var errAnnotate = errors.New("annotations are malformed")

// eachAnnotated decodes the payload of a partAnnotate.
func eachAnnotated(b []byte, f func(q mq.QueueID, seq mq.Seq, acquired uint64, annotations []byte)) error {
	id, b := uvarint(b)
	for len(b) > 0 {
		var seq, acquired uint64
		var annotations []byte
		seq, b = uvarint(b)
		acquired, b = uvarint(b)
		if annotations, b = parseAnnotations(b); b != nil {
			f(mq.QueueID(id), mq.Seq(seq), acquired, annotations)
		}
	}
	if b == nil {
		return errAnnotate
	}
	return nil
}

func checkAnnotate(payload []byte) error {
	return eachAnnotated(payload, func(mq.QueueID, mq.Seq, uint64, []byte) {})
}

// annotateReturns applies the validated payload of a partAnnotate.
func (s *State) annotateReturns(payload []byte) {
	id, _ := uvarint(payload)
	q := s.mutableQueue(mq.QueueID(id))
	if q == nil {
		return
	}
	space := s.AnnotationSpace(q)
	_ = eachAnnotated(payload, func(_ mq.QueueID, seq mq.Seq, acquired uint64, annotations []byte) {
		if q.Live(seq) && acquired > uint64(q.Note(seq).Acquired) {
			q.annotateIfSpace(seq, string(annotations), &space)
		}
	})
}

// annotateRejects prepends annotations to those of the messages that a reject of first..last will affect.
func (s *State) annotateRejects(id mq.QueueID, first, last mq.Seq, annotations []byte, fx *Effects) {
	q := s.mutableQueue(id)
	if q == nil {
		return
	}
	space, latest := s.AnnotationSpace(q), string(annotations)
	for seq, ok := q.Next(first); ok && seq <= last; seq, ok = q.Next(seq + 1) {
		if _, hasRecord := q.Handover(seq); !hasRecord && !q.annotateIfSpace(seq, latest+q.Annotations(seq), &space) && !slices.Contains(fx.Unannotated, id) {
			fx.Unannotated = append(fx.Unannotated, id)
		}
	}
}

// AnnotationSpace returns how many more bytes of annotations the messages of q may have; see AnnotationsCost.
func (s *State) AnnotationSpace(q *Queue) int {
	groupBytes := 0
	for _, other := range s.sortedQueues {
		groupBytes += other.annotationsBytes()
	}
	return max(0, min(queueAnnotationsBytesMax-q.annotationsBytes(), groupAnnotationsBytesMax-groupBytes))
}

// AnnotationsCost returns the space that the annotations of one message take.
func AnnotationsCost(annotations string) int {
	if annotations == "" {
		return 0
	}
	return annotationsOverheadBytes + len(annotations)
}

func (q *Queue) annotationsBytes() int {
	if q.notes == nil {
		return 0
	}
	return q.notes.annotationsBytes
}

// Annotations returns the annotations that consumers have added to a message, or "".
func (q *Queue) Annotations(seq mq.Seq) string {
	if c, k := q.findNote(seq); c != nil {
		return c.annotationsAt(k)
	}
	return ""
}

func (c *noteChunk) annotationsAt(k int) string {
	if c.annotations == nil {
		return ""
	}
	return c.annotations[k]
}

// annotateIfSpace replaces the annotations of a live message if they fit, and updates *space.
func (q *Queue) annotateIfSpace(seq mq.Seq, annotations string, space *int) (fit bool) {
	growth := AnnotationsCost(annotations) - AnnotationsCost(q.Annotations(seq))
	if growth > *space || len(annotations) > annotationsBytesMax {
		return false
	}
	*space -= growth
	oldDigest := q.noteDigestOf(seq)
	q.ensureNote(seq)
	q.setAnnotations(seq, annotations)
	q.notes.sum += q.noteDigestOf(seq) - oldDigest
	return true
}

// setAnnotations sets the annotations of a message that has a note.
func (q *Queue) setAnnotations(seq mq.Seq, annotations string) {
	c, k := q.findNote(seq)
	if c.annotations == nil {
		c.annotations = make([]string, len(c.notes), cap(c.notes))
	}
	q.notes.annotationsBytes += AnnotationsCost(annotations) - AnnotationsCost(c.annotations[k])
	c.annotations[k] = annotations
}

// forgetAnnotations drops the annotations of the notes lo..hi-1 of a chunk.
func (t *notes) forgetAnnotations(c *noteChunk, lo, hi int) {
	if c.annotations == nil {
		return
	}
	for _, annotations := range c.annotations[lo:hi] {
		t.annotationsBytes -= AnnotationsCost(annotations)
	}
	c.annotations = slices.Delete(c.annotations, lo, hi)
}

// mixAnnotations adds annotations to the digest of a note. Without any, the digest is that of older builds.
func mixAnnotations(h uint64, annotations string) uint64 {
	if annotations == "" {
		return h
	}
	return mix(h, uint64(crc32.Checksum([]byte(annotations), castagnoli))+1)
}
