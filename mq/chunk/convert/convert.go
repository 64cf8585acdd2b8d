// Package convert presents the messages of a chunk to a reader of another protocol than their
// publisher's. It unpacks sub-batches, and uses package amqp10 for each message.
package convert

import (
	"errors"
	"iter"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/chunk"
	"warren/mq/format"
)

// ErrorHeader marks an empty message that stands in for one that cannot be read. Its value is the reason.
const ErrorHeader = "x-stream-error"

// Contents yields each message of a chunk with its offset. A content is valid until the next step.
//
// It yields exactly one message for each offset: a message that cannot be unpacked within
// maxMessageBytes is replaced by an empty one with the ErrorHeader.
func Contents(c chunk.Chunk, stream string, maxMessageBytes int) iter.Seq2[uint64, mq.Content] {
	return func(yield func(uint64, mq.Content) bool) {
		r := reader{stream: stream, maxMessageBytes: maxMessageBytes, yield: yield}
		kind := c.Header().Kind
		for offset, e := range c.Entries() {
			var more bool
			switch {
			case kind == chunk.Content:
				more = yield(offset, content(e, stream))
			case e.IsBatch():
				more = r.batch(offset, e)
			default:
				more = r.message(offset, e.Data())
			}
			if !more {
				return
			}
		}
	}
}

// reader converts the entries of one Wire chunk. Its methods return false when the caller has stopped.
type reader struct {
	stream          string
	maxMessageBytes int
	yield           func(uint64, mq.Content) bool

	content []byte // reused for each message
	decompressor
}

func (r *reader) message(offset uint64, message []byte) bool {
	r.content = amqp10.ToContentIn(r.content, message, r.stream)
	return r.yield(offset, r.content)
}

func (r *reader) batch(offset uint64, e chunk.Entry) bool {
	end := offset + uint64(e.Records())
	rest, err := e.Data(), error(nil)
	if codec, _ := e.Compression(); codec != codecNone {
		rest, err = r.decompress(codec, e.Data(), plainBytesMax(e, r.maxMessageBytes))
	}
	for ; err == nil && offset < end; offset++ {
		var message []byte
		if message, rest, err = splitMessage(rest); err != nil {
			break
		}
		if !r.message(offset, message) {
			return false
		}
	}
	if err == nil {
		return true
	}
	for c := substitute(r.stream, err); offset < end; offset++ {
		if !r.yield(offset, c) {
			return false
		}
	}
	return true
}

// content returns the message in an entry of a Content chunk. Only a forged backup has a malformed one.
func content(e chunk.Entry, stream string) mq.Content {
	if c, ok := mq.ParseContent(e.Data()); ok {
		return c
	}
	return substitute(stream, errors.New("the stored message is malformed"))
}

func substitute(stream string, reason error) mq.Content {
	headers := mq.Table{{Key: ErrorHeader, Value: reason.Error()}}
	return format.Encode("", stream, format.Properties{Present: format.HasHeaders, Headers: headers}, nil)
}

// Unreadable reports whether a message that a consumer got from a stream is a substitute, and gives the reason.
func Unreadable(c mq.Content, stream string) (reason string, ok bool) {
	if len(c.Body()) > 0 || len(c.Exchange()) > 0 || string(c.RoutingKey()) != stream {
		return "", false
	}
	headers := format.Headers(c)
	if len(headers) != 2 || headers[1].Key != mq.StreamOffsetHeader {
		return "", false
	}
	return headers.String(ErrorHeader)
}
