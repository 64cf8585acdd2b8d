package resource

import (
	"errors"
	"io"

	"warren/management/budget"
	"warren/management/definitions"
)

// bodyBytesMax is RabbitMQ's limit, too.
const bodyBytesMax = 10_000_000

// bodyReader is the only way to the body of a request, so that every route stays within the node's
// budget.
type bodyReader struct {
	budget  *budget.Budget
	release func() // nil until the body is read
}

// close gives the memory of the body back.
func (b *bodyReader) close() {
	if b.release != nil {
		b.release()
	}
}

// body parses the body as a JSON object. An empty body is an empty object.
func (q *request) body() (*definitions.Object, error) {
	b, err := q.text()
	if err != nil {
		return nil, err
	}
	o, err := definitions.ParseObject(b)
	if err != nil {
		return nil, badRequest("not_json: %v", err)
	}
	return o, nil
}

// text returns a body that is to be parsed as one JSON value.
func (q *request) text() ([]byte, error) { return q.read(q.Body, budget.Object) }

func (q *request) read(r io.Reader, kind budget.Kind) ([]byte, error) {
	b, release, err := q.reader.budget.Read(q.ctx, q.who.Name, r, bodyBytesMax, kind)
	switch {
	case errors.Is(err, budget.ErrBusy):
		return nil, err
	case err != nil:
		return nil, badRequest("%v", err)
	}
	q.reader.close()
	q.reader.release = release
	return b, nil
}
