// Package jsonline converts between a message and the line of JSON that `warren consume` writes and
// `warren publish` reads:
//
//	{"exchange":"","routing_key":"orders","redelivered":false,
//	 "properties":{"delivery_mode":2,"headers":{"attempt":3}},"header_types":{"attempt":"int32"},"body":"text"}
//
// Values are plain JSON, so that jq can compare them whatever their AMQP type. The types that JSON cannot
// express are in header_types, which has the shape of the headers. A string that is not UTF-8 is in base64, and
// its member has the suffix _base64. No number depends on more than a float64's precision, or on its spelling,
// so a line keeps its meaning through any tool that keeps the order of members.
//
// Parse restores the message that Append was given. The exceptions are the equivalent encodings that
// fieldtable does not distinguish, such as the letters 'l' and 'L' of a 64-bit integer.
//
// Files in this format outlive the version that wrote them, so the format may only be extended.
package jsonline

import (
	"encoding/base64"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"unicode/utf8"

	"warren/mq"
	"warren/mq/basic"
	"warren/mq/fieldtable"
	"warren/mq/format"
)

const base64Suffix = "_base64"

// Message is a parsed line.
type Message struct {
	Exchange, RoutingKey string
	HasAddress           bool // the line has an exchange or a routing key
	Properties           basic.Properties
	Body                 []byte
}

// Append appends the line of a message, without a line feed.
func Append(dst []byte, c mq.Content, redelivered bool) ([]byte, error) {
	p, err := format.Decode(c)
	if err != nil {
		return dst, err
	}
	dst = appendText(append(dst, '{'), "exchange", c.Exchange())
	dst = appendText(dst, "routing_key", c.RoutingKey())
	dst = strconv.AppendBool(appendName(dst, "redelivered"), redelivered)
	dst, types := appendProperties(appendName(dst, "properties"), &p)
	if types != nil {
		dst = append(appendName(dst, "header_types"), types...)
	}
	return append(appendText(dst, "body", c.Body()), '}'), nil
}

// appendText appends a member whose value is a string, in base64 if it is not UTF-8 or is very long.
func appendText(dst []byte, name string, text []byte) []byte {
	const plainBytesMax = 64 << 20 // escapes can make it six times as long, and publish limits a line
	if len(text) <= plainBytesMax && utf8.Valid(text) {
		return appendString(appendName(dst, name), text)
	}
	return appendBase64(appendName(dst, name+base64Suffix), text)
}

// Parse parses a line. Only the body is required. A body that is not a string stands for its JSON text.
// The result may alias line.
func Parse(line []byte) (m Message, err error) {
	v, err := parseJSON(line)
	if err != nil {
		return m, fmt.Errorf(`%w (a message is an object such as {"body": "text"}, and begins on a new line)`, err)
	}
	members, err := v.uniqueMembers()
	if err != nil {
		return m, fmt.Errorf(`%w, such as {"body": "text"}`, err)
	}
	var properties, types value
	for _, f := range members {
		switch f.name {
		case "exchange", "exchange" + base64Suffix:
			m.Exchange, err = f.shortString()
			m.HasAddress = true
		case "routing_key", "routing_key" + base64Suffix:
			m.RoutingKey, err = f.shortString()
			m.HasAddress = true
		case "body", "body" + base64Suffix:
			m.Body, err = f.body()
		case "properties":
			properties = f.value
		case "header_types":
			types = f.value
		case "redelivered":
		default:
			return m, fmt.Errorf("unknown member %q: a message has body, exchange, routing_key, properties and header_types; to publish JSON as the body, omit --json", f.name)
		}
		if err != nil {
			return m, fmt.Errorf("%s: %w", f.name, err)
		}
	}
	if m.Body == nil {
		return m, errors.New("the message needs a body or a body_base64")
	}
	m.Properties, err = parseProperties(properties, types)
	return m, err
}

// uniqueMembers returns the members of an object that are not null. A name may occur once, with or without
// base64Suffix.
func (v value) uniqueMembers() (unique []member, _ error) {
	members, err := v.members()
	seen := make(map[string]bool, len(members))
	for _, f := range members {
		name := strings.TrimSuffix(f.name, base64Suffix)
		switch {
		case f.value.isNull():
		case seen[name]:
			return nil, fmt.Errorf("must be an object with only one %s or %s%s", name, name, base64Suffix)
		default:
			seen[name], unique = true, append(unique, f)
		}
	}
	return unique, err
}

// text is the inverse of appendText.
func (f member) text() ([]byte, error) {
	if strings.HasSuffix(f.name, base64Suffix) {
		return f.value.base64()
	}
	return f.value.text()
}

func (f member) shortString() (string, error) {
	text, err := f.text()
	if err != nil {
		return "", err
	}
	return string(text), CheckShort(string(text))
}

func (f member) body() ([]byte, error) {
	if f.name == "body" && !f.value.isString() {
		return f.value, nil
	}
	return f.text()
}

// CheckShort returns an error if s is too long for a name or a property.
func CheckShort(s string) error {
	if len(s) > fieldtable.ShortStringMax {
		return fmt.Errorf("has %d bytes, and the limit is %d", len(s), fieldtable.ShortStringMax)
	}
	return nil
}

func appendBase64(dst, b []byte) []byte {
	return append(base64.StdEncoding.AppendEncode(append(dst, '"'), b), '"')
}

func (v value) base64() ([]byte, error) {
	text, err := v.text()
	if err != nil {
		return nil, err
	}
	return base64.StdEncoding.AppendDecode([]byte{}, text)
}
