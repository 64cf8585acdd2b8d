package format

import (
	"warren/mq"
	"warren/mq/fieldtable"
)

// GroupKey returns the key by which a queue with x-group-header orders a message: the text of the named
// header, as fieldtable.Text defines it. ok is false if the header is absent, void or empty. The key is a slice
// of c or of *scratch, which is reused.
func GroupKey(c mq.Content, header string, scratch *[]byte) (key []byte, ok bool) {
	key = fieldtable.Text(peekProperty(c.Properties(), HasHeaders), header, scratch)
	return key, len(key) > 0
}
