package convert

import (
	"errors"

	"warren/mq"
	"warren/mq/chunk"
)

// lengthBytes is the size of the length before each message, also inside a sub-batch.
const lengthBytes = 4

var errIncomplete = errors.New("the sub-batch has fewer messages than it states")

// CheckEntry returns a PreconditionFailed error if a publisher may not append an entry. maxMessageBytes
// limits the total size of a sub-batch's messages. CheckEntry does not decompress, so it trusts the size that
// the publisher declares. Unpacker.Contents enforces the limit on the actual size.
func CheckEntry(e chunk.Entry, maxMessageBytes int) error {
	if !e.IsBatch() {
		if size := len(e.Data()); size > maxMessageBytes {
			return mq.Errorf(mq.PreconditionFailed, "message size %d is larger than configured max size %d", size, maxMessageBytes)
		}
		return nil
	}
	codec, uncompressedBytes := e.Compression()
	if codec >= codecCount {
		return mq.Errorf(mq.PreconditionFailed, "the sub-batch has the unknown compression %d", codec)
	}
	if size := max(int64(uncompressedBytes), int64(len(e.Data()))); size > int64(uncompressedBytesMax(e, maxMessageBytes)) {
		return mq.Errorf(mq.PreconditionFailed, "sub-batch size %d is larger than configured max size %d", size, maxMessageBytes)
	}
	if codec != codecNone {
		return nil
	}
	rest := e.Data()
	for range e.Records() {
		var err error
		if _, rest, err = splitMessage(rest); err != nil {
			return mq.Errorf(mq.PreconditionFailed, "%v", err)
		}
	}
	if len(rest) > 0 { // clients would read the surplus as the next entry of the chunk
		return mq.Errorf(mq.PreconditionFailed, "the sub-batch has %d bytes after its last message", len(rest))
	}
	return nil
}

// uncompressedBytesMax returns the limit for the uncompressed data of a sub-batch.
func uncompressedBytesMax(e chunk.Entry, maxMessageBytes int) int {
	return maxMessageBytes + lengthBytes*e.Records()
}

// splitMessage splits the first message off the uncompressed data of a sub-batch.
func splitMessage(b []byte) (message, rest []byte, err error) {
	e, rest, ok := chunk.SplitEntry(b)
	if !ok || e.IsBatch() {
		return nil, nil, errIncomplete
	}
	return e.Data(), rest, nil
}
