package resource

import (
	"bytes"
	"cmp"
	"fmt"
	"io"
	"net/http"
	"time"
)

// An object takes ten times the memory of its JSON, and a list can have any length. Lists are therefore built and
// encoded in batches, and a slow client holds only the text of one batch.
const (
	batchObjects = pageSizeMax
	// batchesMax is the number of batches that all requests of a node build at a time.
	batchesMax = 3
	// smallListObjects is the length up to which a list neither waits for others nor is refused.
	smallListObjects = pageSizeDefault

	batchWriteTimeout = 90 * time.Second
)

var errListTooLarge = &httpError{
	http.StatusServiceUnavailable, "service_unavailable",
	fmt.Sprintf("the node is nearly out of memory; try again, or request pages of at most %d items", smallListObjects),
}

var errNoMemoryForList = &httpError{
	http.StatusServiceUnavailable, "service_unavailable",
	"the node has too little memory for this list; look for connections with many channels, or queues with many consumers",
}

// listSource builds the objects of a list, from index first to before end.
type listSource struct {
	length int
	build  func(first, end int) ([]object, error)
}

// visitBatch builds the batch that begins at an index, and calls visit for each of its objects.
func (q *request) visitBatch(source listSource, first int, visit func(object) error) error {
	if source.length > smallListObjects {
		select {
		case q.batchSlots <- struct{}{}:
			defer func() { <-q.batchSlots }()
		case <-q.ctx.Done():
			return q.ctx.Err()
		}
	}
	q.listLength = source.length
	objects, err := source.build(first, min(first+batchObjects, source.length))
	if err := cmp.Or(err, q.visibility().Err()); err != nil {
		return err
	}
	for _, o := range objects {
		if err := visit(o); err != nil {
			return err
		}
	}
	return nil
}

// columnValues returns the value at a dotted path in each object of a list.
func (q *request) columnValues(source listSource, path string) (values []any, err error) {
	for first := 0; first < source.length && err == nil; first += batchObjects {
		err = q.visitBatch(source, first, func(o object) error {
			values = append(values, fieldAtPath(o, path))
			return nil
		})
	}
	return values, err
}

// listStream is a JSON array that is encoded while it is sent.
type listStream struct {
	request *request
	source  listSource
	columns [][]string
	encoded int          // the number of objects so far
	text    bytes.Buffer // not sent yet
}

// streamList returns a list with the given columns. It encodes the first batch, so that an invalid request still gets
// its status code.
func (q *request) streamList(source listSource, columns [][]string) (*listStream, error) {
	if source.length > smallListObjects && q.node.Backstop.Engaged() {
		return nil, errListTooLarge
	}
	s := &listStream{request: q, source: source, columns: columns}
	s.text.WriteByte('[')
	return s, s.encodeBatch()
}

func (s *listStream) encodeBatch() error {
	return s.request.visitBatch(s.source, s.encoded, func(o object) error {
		if s.encoded > 0 {
			s.text.WriteByte(',')
		}
		s.encoded++
		return appendJSON(&s.text, selectColumns(o, s.columns))
	})
}

// writeTo writes the whole array. It can be called once.
func (s *listStream) writeTo(w io.Writer) error {
	for s.encoded < s.source.length {
		if _, err := s.text.WriteTo(w); err != nil {
			return err
		}
		s.request.startTimeout() // the time that the client takes to read must not count
		if err := s.encodeBatch(); err != nil {
			return err
		}
	}
	s.text.WriteByte(']')
	_, err := s.text.WriteTo(w)
	return err
}

// MarshalJSON implements json.Marshaler, for the items of a page.
func (s *listStream) MarshalJSON() ([]byte, error) {
	var b bytes.Buffer
	err := s.writeTo(&b)
	return b.Bytes(), err
}

// renewingWriter gives the client batchWriteTimeout for each batch, because no time is enough for every list.
type renewingWriter struct{ w http.ResponseWriter }

func (r renewingWriter) Write(b []byte) (int, error) {
	_ = http.NewResponseController(r.w).SetWriteDeadline(time.Now().Add(batchWriteTimeout)) // otherwise the server's deadline applies
	return r.w.Write(b)
}
