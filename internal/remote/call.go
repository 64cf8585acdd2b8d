// Package remote declares the requests between nodes. One Call gives a request's number and the types of the request
// and its response, for the sender and for the handler:
//
//	var countCall = remote.New(peer.KindCount, (*scope).layout, fields.Uint[int64])
//
//	n, err := countCall.Send(ctx, peers.ToNode(id), scope{vhost: "/"})
//
// The package knows no connection. A Route carries a request: package broker/peer has those on the lanes, where requests
// keep their order and a handler in a Table must not block, and package cluster/rpc has those for all other work.
//
// A cluster can mix two releases. A number is therefore never used again, and new fields go at the end.
package remote

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"

	"warren/internal/fields"
)

// ErrMalformed is the error for a request or a response that cannot be decoded.
var ErrMalformed = errors.New("malformed request or response")

// Kind identifies a Call on its connection. Its lowest byte is the request's number.
type Kind uint32

// Variant returns one of the kinds that share k's number. Their requests begin with the byte that tells them apart.
func (k Kind) Variant(b byte) Kind { return k | (Kind(b)+1)<<8 }

// Number returns the number with which a request travels.
func (k Kind) Number() uint8 { return uint8(k) }

func (k Kind) appendVariant(dst []byte) []byte {
	if k>>8 == 0 {
		return dst
	}
	return append(dst, byte(k>>8-1))
}

// Call is a kind of request.
type Call[Request, Response any] struct {
	Kind
	request  format[Request]
	response format[Response]
}

// New declares a Call whose request and response have layouts.
func New[Request, Response any](k Kind, request fields.Layout[Request], response fields.Layout[Response]) Call[Request, Response] {
	return Call[Request, Response]{Kind: k, request: request, response: response}
}

// JSON declares a Call whose request and response are JSON, except that a []byte is sent unchanged.
func JSON[Request, Response any](k Kind) Call[Request, Response] {
	return Call[Request, Response]{Kind: k}
}

// Route sends a request to its destination, and returns the response. It calls appendBody for each attempt.
type Route func(ctx context.Context, number uint8, appendBody func([]byte) []byte) ([]byte, error)

// After returns a Route whose requests are sent once wait has succeeded.
func (to Route) After(wait func(context.Context) error) Route {
	return func(ctx context.Context, number uint8, appendBody func([]byte) []byte) ([]byte, error) {
		if err := wait(ctx); err != nil {
			return nil, err
		}
		return to(ctx, number, appendBody)
	}
}

// Send sends a request, and waits for the response.
func (c Call[Request, Response]) Send(ctx context.Context, to Route, request Request) (Response, error) {
	return c.SendFunc(ctx, to, func() Request { return request })
}

// SendFunc is like Send, but builds the request anew for each attempt.
func (c Call[Request, Response]) SendFunc(ctx context.Context, to Route, build func() Request) (response Response, _ error) {
	var encodeErr error // the receiver refuses what was encoded until then
	b, err := to(ctx, c.Number(), func(dst []byte) []byte {
		dst, encodeErr = c.request.append(c.appendVariant(dst), build())
		return dst
	})
	if err := cmp.Or(encodeErr, err); err != nil {
		return response, err
	}
	return c.response.parse(b)
}

// AppendRequest appends the body of a request, for a sender that awaits no response. c must have layouts.
func (c Call[Request, Response]) AppendRequest(dst []byte, request Request) []byte {
	return c.request.appendFields(c.appendVariant(dst), request)
}

// AppendResponse appends the body of a response. c must have layouts.
func (c Call[Request, Response]) AppendResponse(dst []byte, response Response) []byte {
	return c.response.appendFields(dst, response)
}

// ParseResponse decodes the body of a response, which the result may alias.
func (c Call[Request, Response]) ParseResponse(b []byte) (Response, error) {
	return c.response.parse(b)
}

// format is a layout, or nil for JSON.
type format[T any] fields.Layout[T]

func (f format[T]) appendFields(dst []byte, v T) []byte {
	return fields.Encode(dst, func(c *fields.Codec) { f(&v, c) })
}

func (f format[T]) append(dst []byte, v T) ([]byte, error) {
	if f != nil {
		return f.appendFields(dst, v), nil
	}
	if raw, ok := any(v).([]byte); ok {
		return append(dst, raw...), nil
	}

	b, err := json.Marshal(v)
	return append(dst, b...), err
}

func (f format[T]) parse(b []byte) (v T, err error) {
	if f != nil {
		err = fields.Decode(b, func(c *fields.Codec) { f(&v, c) })
	} else if raw, ok := any(&v).(*[]byte); ok {
		*raw = b
	} else {
		err = json.Unmarshal(b, &v)
	}

	if err != nil {
		return *new(T), fmt.Errorf("%w: %w", ErrMalformed, err)
	}
	return v, nil
}
