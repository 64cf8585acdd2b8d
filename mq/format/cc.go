package format

import (
	"bytes"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

// The headers whose values are routing keys (RabbitMQ, "Sender-selected Distribution"). BCC is never
// delivered to clients.
const (
	ccHeader  = "CC"
	bccHeader = "BCC"
)

// SenderKeys holds the additional routing keys in a message's CC and BCC headers.
type SenderKeys struct {
	Keys   [][]byte
	hasBCC bool
}

// ReadSenderKeys reads CC and BCC. It skips elements that are not strings, and refuses
// a value that is not an array, as RabbitMQ does.
func ReadSenderKeys(c mq.Content) (SenderKeys, error) {
	b := c.Properties()
	if amqp10.IsHead(b) {
		h := amqp10.ReadHead(c)
		return SenderKeys{Keys: h.AppendCC(nil)}, nil
	}
	headers := basic.Peek(b, basic.HasHeaders)
	if !bytes.Contains(headers, []byte(ccHeader)) { // also matches BCC
		return SenderKeys{}, nil
	}
	t, _, err := fieldtable.Parse(headers)
	if err != nil {
		return SenderKeys{}, err
	}
	var s SenderKeys
	for _, name := range [...]string{ccHeader, bccHeader} {
		v, ok := t.Get(name)
		if !ok {
			continue
		}
		list, isArray := v.([]any)
		if !isArray {
			return SenderKeys{}, mq.Errorf(mq.PreconditionFailed,
				"invalid message: {unacceptable_type_in_header,%q,%s}", name, mq.TypeName(v))
		}
		s.Keys = appendKeys(s.Keys, list)
		s.hasBCC = s.hasBCC || name == bccHeader
	}
	return s, nil
}

func appendKeys(keys [][]byte, list []any) [][]byte {
	for _, k := range list {
		if key, ok := k.(string); ok {
			keys = append(keys, []byte(key))
		}
	}
	return keys
}

// HideBlindKeys returns a stored message without its BCC (blind carbon copy) header, for delivery to a
// client. The stored message keeps the header for dead-letter routing. A message without one is not copied.
func HideBlindKeys(c mq.Content) mq.Content {
	return SenderKeys{hasBCC: MayHaveBlindKeys(c)}.Strip(c)
}

// MayHaveBlindKeys cheaply reports whether a message may have a BCC header. It has no false negatives.
func MayHaveBlindKeys(c mq.Content) bool {
	b := c.Properties() // AMQP 1.0 has no BCC
	return !amqp10.IsHead(b) && bytes.Contains(basic.Peek(b, basic.HasHeaders), []byte(bccHeader))
}

// BlindKeys returns the routing keys in the BCC header.
func BlindKeys(headers mq.Table) [][]byte { return appendHeaderKeys(nil, headers, bccHeader) }

// WithBlindKeys sets the BCC header to the given routing keys, unless there are none.
func WithBlindKeys(c mq.Content, keys []any) mq.Content {
	if len(keys) == 0 {
		return c
	}
	return WithHeader(c, bccHeader, keys)
}

// Strip removes the BCC header from the message that s was read from.
func (s SenderKeys) Strip(c mq.Content) mq.Content {
	if !s.hasBCC {
		return c
	}
	return withProperties(c, basic.WithoutHeader(Properties091(c), bccHeader))
}

// RoutingKeys returns the keys that a message was published with: its own and those of CC, but not of BCC.
func RoutingKeys(c mq.Content, headers mq.Table) [][]byte {
	if IsAMQP10(c) {
		h := amqp10.ReadHead(c)
		return h.AppendCC([][]byte{c.RoutingKey()})
	}
	return appendHeaderKeys([][]byte{c.RoutingKey()}, headers, ccHeader)
}

// appendHeaderKeys appends the keys of the CC or BCC header.
func appendHeaderKeys(keys [][]byte, headers mq.Table, name string) [][]byte {
	v, _ := headers.Get(name)
	list, _ := v.([]any)
	return appendKeys(keys, list)
}
