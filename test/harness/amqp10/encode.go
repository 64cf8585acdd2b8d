// Package amqp10 is the AMQP 1.0 client of the model checker and the load suite. It has no goroutines, and the
// caller decides when the socket is read and written. It shares only the type system with the broker, so that
// an error in the broker's frames cannot cancel out.
package amqp10

import (
	"fmt"
	"net/url"

	"warren/mq/amqp10/codec"
)

// The descriptors of performatives.
const (
	Open = 0x10 + iota
	Begin
	Attach
	Flow
	Transfer
	Disposition
	Detach
	End
	Close
)

// The descriptors of delivery states.
const (
	Accepted = 0x24 + iota
	Rejected
	Released
	Modified

	Declared      = 0x33
	Transactional = 0x34
)

// The descriptors of termini.
const (
	Source      = 0x28
	Target      = 0x29
	Coordinator = 0x30
)

// The descriptors of a message's sections.
const (
	Header                = 0x70
	MessageAnnotations    = 0x72
	Properties            = 0x73
	ApplicationProperties = 0x74
	Data                  = 0x75
	Value                 = 0x77
)

const declare, discharge = 0x31, 0x32

// Symbol is a string that is encoded as a symbol.
type Symbol string

// List is a list of values.
type List []any

// Map holds keys and values in turn.
type Map []any

// Encoded is a value that is already encoded.
type Encoded []byte

// Described is a value with a numeric descriptor.
type Described struct {
	Code  uint64
	Value any
}

// Composite returns a described list.
func Composite(code uint64, fields ...any) Described { return Described{code, List(fields)} }

// Append appends the encodings of values.
func Append(dst []byte, values ...any) []byte {
	for _, v := range values {
		switch v := v.(type) {
		case nil:
			dst = append(dst, codec.Null)
		case bool:
			dst = codec.AppendBool(dst, v)
		case uint8:
			dst = append(dst, codec.Ubyte, v)
		case uint32:
			dst = codec.AppendUint(dst, v)
		case int32:
			dst = codec.AppendInt(dst, v)
		case int64:
			dst = codec.AppendLong(dst, v)
		case string:
			dst = codec.AppendString(dst, v)
		case Symbol:
			dst = codec.AppendSymbol(dst, string(v))
		case []byte:
			dst = codec.AppendBytes(dst, codec.Binary, v)
		case Encoded:
			dst = append(dst, v...)
		case Described:
			dst = Append(codec.AppendDescriptor(dst, v.Code), v.Value)
		case List:
			dst = appendCompound(dst, codec.List, v)
		case Map:
			dst = appendCompound(dst, codec.Map, v)
		default:
			panic(fmt.Sprintf("amqp10: cannot encode %T", v))
		}
	}
	return dst
}

func appendCompound(dst []byte, code byte, items []any) []byte {
	dst, start := codec.Begin(dst, code)
	return codec.Finish(Append(dst, items...), start, len(items))
}

// Address returns the address of an exchange with a routing key. For the default exchange, it is that of the queue.
func Address(exchange, key string) string {
	switch {
	case exchange == "":
		return "/queues/" + url.PathEscape(key)
	case key == "":
		return "/exchanges/" + url.PathEscape(exchange)
	}
	return "/exchanges/" + url.PathEscape(exchange) + "/" + url.PathEscape(key)
}

// DeclareMessage returns the message that begins a transaction.
func DeclareMessage() []byte { return Append(nil, Described{Value, Composite(declare)}) }

// DischargeMessage returns the message that commits a transaction, or rolls it back if fail is set.
func DischargeMessage(transaction []byte, fail bool) []byte {
	return Append(nil, Described{Value, Composite(discharge, transaction, fail)})
}
