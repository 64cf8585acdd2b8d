package route

import (
	"bytes"

	"warren/amqp/wire"
	"warren/fsm/meta"
	"warren/mq"
)

// The headers whose values are routing keys (RabbitMQ, "Sender-selected
// Distribution"). Clients never see the blind one.
const (
	carbonCopy      = "CC"
	blindCarbonCopy = "BCC"
)

// SenderKeys are the routing keys that a message's headers add to its own.
type SenderKeys struct {
	Keys  [][]byte
	blind bool // there is a BCC header
}

// ReadSenderKeys reads CC and BCC. What is in their arrays and is no string is
// passed over; anything but an array is refused, as in RabbitMQ.
func ReadSenderKeys(properties []byte) (SenderKeys, error) {
	headers := wire.PeekProperty(properties, wire.HasHeaders)
	if !bytes.Contains(headers, []byte(carbonCopy)) { // which is in BCC, too
		return SenderKeys{}, nil
	}
	t, _, err := wire.ParseTable(headers)
	if err != nil {
		return SenderKeys{}, err
	}
	var s SenderKeys
	for _, name := range [...]string{carbonCopy, blindCarbonCopy} {
		v, ok := t.Get(name)
		if !ok {
			continue
		}
		list, isArray := v.([]any)
		if !isArray {
			return SenderKeys{}, mq.Errorf(mq.PreconditionFailed,
				"invalid message: {unacceptable_type_in_header,%q,%s}", name, meta.TypeName(v))
		}
		s.Keys = appendKeys(s.Keys, list)
		s.blind = s.blind || name == blindCarbonCopy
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

// appendBlindKeys appends the keys of the BCC header.
func appendBlindKeys(keys [][]byte, headers mq.Table) [][]byte {
	v, _ := headers.Get(blindCarbonCopy)
	list, _ := v.([]any)
	return appendKeys(keys, list)
}

// HideBlindKeys returns a stored message as a client may see it: without its BCC header, which
// is stored for the routing of its dead letter. A message without one is not copied.
func HideBlindKeys(c mq.Content) mq.Content {
	if !bytes.Contains(wire.PeekProperty(c.Properties(), wire.HasHeaders), []byte(blindCarbonCopy)) {
		return c
	}
	return SenderKeys{blind: true}.Strip(c)
}

// Strip takes the BCC header off a message that has these keys.
func (s SenderKeys) Strip(c mq.Content) mq.Content {
	if !s.blind {
		return c
	}
	properties := wire.WithoutHeader(c.Properties(), blindCarbonCopy)
	return append(mq.NewContent(string(c.Exchange()), string(c.RoutingKey()), properties, len(c.Body())), c.Body()...)
}

// RoutingKeys are the keys that a message was published with: CC counts, BCC
// does not (RabbitMQ, "Sender-selected Distribution").
func RoutingKeys(c mq.Content, headers mq.Table) [][]byte {
	keys := [][]byte{c.RoutingKey()}
	v, _ := headers.Get("CC")
	cc, _ := v.([]any)
	for _, k := range cc {
		if s, ok := k.(string); ok {
			keys = append(keys, []byte(s))
		}
	}
	return keys
}
