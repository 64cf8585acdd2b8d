package format

import (
	"fmt"
	"strings"

	"warren/mq"
	"warren/mq/amqp10"
	"warren/mq/basic"
	"warren/mq/fieldtable"
)

// HeaderText returns the text of a header, as fieldtable.Text defines it. It is empty if the header is absent or void. It
// may be a slice of c or of *scratch, which is reused.
func HeaderText(c mq.Content, name string, scratch *[]byte) []byte {
	if IsAMQP10(c) {
		h := amqp10.ReadHead(c)
		return h.HeaderText(name, scratch)
	}
	return fieldtable.Text(peek(c, basic.HasHeaders), name, scratch)
}

// HeaderMatch selects the messages whose header has exactly a text. The zero value selects all.
type HeaderMatch struct{ Name, Value string }

// ParseHeaderMatch parses NAME=VALUE. It refuses an empty value, which is usually a variable that was not set.
func ParseHeaderMatch(text string) (HeaderMatch, error) {
	name, value, _ := strings.Cut(text, "=")
	if name == "" || value == "" {
		return HeaderMatch{}, fmt.Errorf("must have the form NAME=VALUE, such as tenant=acme, not '%s'", text)
	}
	return HeaderMatch{name, value}, nil
}

// IsSet reports whether m may exclude messages.
func (m HeaderMatch) IsSet() bool { return m.Name != "" }

// Selects reports whether m selects a message. scratch is as for HeaderText.
func (m HeaderMatch) Selects(c mq.Content, scratch *[]byte) bool {
	return !m.IsSet() || string(HeaderText(c, m.Name, scratch)) == m.Value
}
