package remote

import (
	"context"
	"fmt"
)

// Handler serves an encoded request on a goroutine of its own.
type Handler func(ctx context.Context, from string, request []byte) ([]byte, error)

// Server has a Handler for each number.
type Server interface {
	OnCall(number uint8, h Handler)
}

// Handle registers a handler that may block. c must be no variant.
func (c Call[Request, Response]) Handle(s Server, handler func(ctx context.Context, from string, request Request) (Response, error)) {
	s.OnCall(c.Number(), func(ctx context.Context, from string, b []byte) ([]byte, error) {
		request, err := c.request.parse(b)
		if err != nil {
			return nil, err
		}

		response, err := handler(ctx, from, request)
		if err != nil {
			return nil, err
		}
		return c.response.append(nil, response)
	})
}

// Caller stands for the sender of a request, until that has its response.
type Caller interface {
	Fail(error)
}

// Table has handlers that run in the order of their requests. They must not block, and respond through their Caller at
// any later time. The zero value is empty.
type Table[C Caller] struct {
	handlers map[Kind]func(C, []byte)
	numbers  [256]bool // those of the handlers
}

// Add adds the handler of a Call.
func (t *Table[C]) Add[Request, Response any](c Call[Request, Response], handler func(C, Request)) {
	if t.handlers[c.Kind] != nil {
		panic(fmt.Sprintf("remote: two handlers for the kind %#x", c.Kind))
	}
	if t.handlers == nil {
		t.handlers = map[Kind]func(C, []byte){}
	}

	t.numbers[c.Number()] = true
	t.handlers[c.Kind] = func(caller C, b []byte) {
		request, err := c.request.parse(b)
		if err != nil {
			caller.Fail(err)
			return
		}
		handler(caller, request)
	}
}

// Serve passes a request to its handler, and reports whether the Table has its number. The decoded request may alias body.
func (t *Table[C]) Serve(caller C, number uint8, body []byte) (isKnown bool) {
	if !t.numbers[number] {
		return false
	}

	if len(body) > 0 {
		if handler := t.handlers[Kind(number).Variant(body[0])]; handler != nil {
			handler(caller, body[1:])
			return true
		}
	}
	if handler := t.handlers[Kind(number)]; handler != nil {
		handler(caller, body)
	} else {
		caller.Fail(ErrMalformed)
	}
	return true
}
