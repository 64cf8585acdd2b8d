// Package convert converts between the two kinds of chunks' entries: mq.Content, and the encoded AMQP 1.0
// messages of the stream protocol. It unpacks sub-batches, and uses package amqp10 for each message.
package convert

import (
	"errors"
	"iter"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/chunk"
	"warren/mq/format"
)

// ErrorHeader marks an empty placeholder for a message that cannot be read. Its value is the reason.
const ErrorHeader = "x-stream-error"

// publishedErrorHeader is the new name of an ErrorHeader that a client has set on an empty message.
const publishedErrorHeader = "x-original-stream-error"

// Contents yields each message of a chunk with its offset. A content is valid until the next iteration.
//
// It yields exactly one message for each offset: a message that cannot be unpacked within maxMessageBytes is
// replaced by an empty one with the ErrorHeader.
func (u *Unpacker) Contents(c chunk.Chunk, stream string, maxMessageBytes int) iter.Seq2[uint64, mq.Content] {
	return u.ContentsFrom(c, 0, stream, maxMessageBytes, func(int) {})
}

// ContentsFrom is like Contents, but does not convert the messages before offset from, and may omit them.
// Before it yields a converted message, it passes the size of its buffers to reportMemory.
func (u *Unpacker) ContentsFrom(c chunk.Chunk, from uint64, stream string, maxMessageBytes int, reportMemory func(bytes int)) iter.Seq2[uint64, mq.Content] {
	return func(yield func(uint64, mq.Content) bool) {
		r := reader{stream: stream, maxMessageBytes: maxMessageBytes, startOffset: from, yield: yield, reportMemory: reportMemory, window: window{unpacker: u}}
		kind := c.Header().Kind
		for offset, e := range c.Entries() {
			var more bool
			switch {
			case offset+uint64(e.Records()) <= from:
				continue
			case kind == chunk.Content:
				more = yield(offset, entryContent(e, stream))
			case e.IsBatch():
				more = r.yieldBatch(offset, e)
			default:
				more = r.yieldMessage(offset, e.Data())
			}
			if !more {
				return
			}
		}
	}
}

// UnpackBytes returns an estimate, not an upper bound, of the memory in bytes that Contents needs in addition
// to the chunk. It unpacks nothing: it assumes that the messages of a sub-batch have equal sizes, and trusts
// the uncompressed size that the publisher declares.
func UnpackBytes(c chunk.Chunk) (bytes int) {
	if c.Header().Kind == chunk.Content {
		return 0
	}
	for _, e := range c.Entries() {
		size := len(e.Data())
		if e.IsBatch() {
			codec, uncompressedBytes := e.Compression()
			if size /= max(e.Records(), 1); codec != codecNone {
				size = int(uncompressedBytes) / max(e.Records(), 1)
				size += min(int(uncompressedBytes), size+max(windowBytes, int(uncompressedBytes)/windowAdvancesMax))
			}
		}
		bytes = max(bytes, size)
	}
	return bytes
}

// reader converts the entries of one Wire chunk. Its methods return false when the caller has stopped.
type reader struct {
	stream          string
	maxMessageBytes int
	startOffset     uint64
	reportMemory    func(bytes int)
	yield           func(uint64, mq.Content) bool

	content []byte // reused for each message
	window  window
}

func (r *reader) yieldMessage(offset uint64, message []byte) bool {
	if offset < r.startOffset {
		return true
	}
	r.content = amqp10.FromStream(r.content, message, r.stream)
	r.reportMemory(cap(r.content) + cap(r.window.buf))
	return r.yield(offset, escapeErrorHeader(r.content))
}

func (r *reader) yieldBatch(offset uint64, e chunk.Entry) bool {
	end := offset + uint64(e.Records())
	err := r.window.open(e, uncompressedBytesMax(e, r.maxMessageBytes))
	for ; err == nil && offset < end; offset++ {
		var message []byte
		if message, err = r.window.nextMessage(); err != nil {
			break
		}
		if !r.yieldMessage(offset, message) {
			return false
		}
	}
	if err == nil {
		return true
	}
	for c := newPlaceholder(r.stream, err); offset < end; offset++ {
		if !r.yield(offset, c) {
			return false
		}
	}
	return true
}

// entryContent returns the message in an entry of a Content chunk, or a placeholder if the entry is
// malformed. Only a forged backup can contain a malformed entry.
func entryContent(e chunk.Entry, stream string) mq.Content {
	if c, ok := mq.ParseContent(e.Data()); ok {
		return escapeErrorHeader(c)
	}
	return newPlaceholder(stream, errors.New("the stored message is malformed"))
}

// escapeErrorHeader renames the ErrorHeader of a published message, so that a consumer cannot mistake the
// message for a placeholder.
func escapeErrorHeader(c mq.Content) mq.Content {
	if len(c.Body()) > 0 || !format.MayContain(c, ErrorHeader) {
		return c
	}
	if value, ok := format.Headers(c).Get(ErrorHeader); ok {
		return format.WithHeader(format.WithoutHeader(c, ErrorHeader), publishedErrorHeader, value)
	}
	return c
}

func newPlaceholder(stream string, reason error) mq.Content {
	headers := mq.Table{{Key: ErrorHeader, Value: reason.Error()}}
	return format.Encode("", stream, basic.Properties{Present: basic.HasHeaders, Headers: headers}, nil)
}

// Unreadable reports whether a message delivered from a stream is a placeholder, and returns the reason.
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
