package directreply

import (
	"encoding/base64"
	"encoding/binary"
	"slices"
	"strings"

	"warren/internal/fields"
	"warren/mq"
)

const (
	// Queue is the pseudo-queue that requesters consume.
	Queue = "amq.rabbitmq.reply-to"
	// Prefix starts every reply-to name.
	Prefix = Queue + "."

	keyBytes     = 16
	addressBytes = 4 + 8 + keyBytes
)

// address is encoded in a reply-to name. Any client that knows the name may reply; the key
// makes it unguessable.
type address struct {
	node     uint32 // the requester's node, by its number in the metadata
	consumer mq.ConsumerID
	key      [keyBytes]byte
}

func (a *address) String() string {
	var b [addressBytes]byte
	binary.BigEndian.PutUint32(b[:], a.node)
	binary.BigEndian.PutUint64(b[4:], uint64(a.consumer))
	copy(b[12:], a.key[:])
	return Prefix + base64.RawURLEncoding.EncodeToString(b[:])
}

func parseAddress(name string) (a address, ok bool) {
	text, ok := strings.CutPrefix(name, Prefix)
	if !ok || len(text) != base64.RawURLEncoding.EncodedLen(addressBytes) {
		return a, false
	}
	var b [addressBytes]byte
	if n, err := base64.RawURLEncoding.Decode(b[:], []byte(text)); n != len(b) || err != nil {
		return a, false
	}
	a.node, a.consumer = binary.BigEndian.Uint32(b[:]), mq.ConsumerID(binary.BigEndian.Uint64(b[4:]))
	copy(a.key[:], b[12:])
	return a, true
}

// append encodes the address for Hub.readRequester.
func (a *address) append(f []byte, vhost string) []byte {
	f = fields.AppendUint(fields.AppendString(f, vhost), uint64(a.consumer))
	return fields.AppendBytes(f, a.key[:])
}

// IsReply reports whether a message's routing key, or one of extraKeys, is a reply-to name.
func IsReply(c mq.Content, extraKeys [][]byte) bool {
	return len(c.Exchange()) == 0 && (isReplyKey(c.RoutingKey()) || slices.ContainsFunc(extraKeys, isReplyKey))
}

func isReplyKey(key []byte) bool {
	return len(key) > len(Prefix) && string(key[:len(Prefix)]) == Prefix
}
