package format

import (
	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

// GroupKey returns the key by which a queue with x-group-header orders a message: the text of the named
// header, as fieldtable.Text defines it. ok is false if the header is absent, void or empty. An AMQP 1.0 message
// without that header is ordered by its group-id. The key may be a slice of c or of *scratch, which is reused.
func GroupKey(c mq.Content, header string, scratch *[]byte) (key []byte, ok bool) {
	if IsAMQP10(c) {
		h := amqp10.ReadHead(c)
		key = h.GroupKey(header, scratch)
		return key, len(key) > 0
	}
	key = fieldtable.Text(peek(c, basic.HasHeaders), header, scratch)
	return key, len(key) > 0
}
