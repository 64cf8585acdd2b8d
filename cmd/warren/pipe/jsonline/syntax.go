package jsonline

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"unicode/utf8"
)

// value is the text of a valid JSON value, without surrounding space. It is empty if the value is absent.
//
// encoding/json validates the text, but does not decode it, because it loses the order of an object's members
// and silently replaces malformed Unicode.
type value []byte

type member struct {
	name  string
	value value
}

const space = " \t\r\n"

func parseJSON(text []byte) (value, error) {
	if !utf8.Valid(text) {
		return nil, errors.New("invalid UTF-8: put binary data into body_base64")
	}
	if !json.Valid(text) {
		return nil, fmt.Errorf("invalid JSON: %w", json.Unmarshal(text, new(json.RawMessage)))
	}
	return bytes.Trim(text, space), nil
}

func (v value) startsWith(c byte) bool { return len(v) > 0 && v[0] == c }
func (v value) isNull() bool           { return len(v) == 0 || v[0] == 'n' }
func (v value) isString() bool         { return v.startsWith('"') }

// items returns the elements of an array, or the alternating names and values of an object.
func (v value) items() (items []value) {
	d := jsontext.NewDecoder(bytes.NewBuffer(v), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	_, err := d.ReadToken()
	for err == nil && d.PeekKind() != '}' && d.PeekKind() != ']' {
		var item jsontext.Value
		if item, err = d.ReadValue(); err == nil { // v is valid
			end := int(d.InputOffset())
			items = append(items, v[end-len(item):end])
		}
	}
	return items
}

// members returns the members of an object in their order.
func (v value) members() ([]member, error) {
	if !v.startsWith('{') {
		return nil, errors.New("must be a JSON object")
	}
	items := v.items()
	members := make([]member, len(items)/2)
	for i := range members {
		name, err := items[2*i].text()
		if err != nil {
			return nil, err
		}
		members[i] = member{string(name), items[2*i+1]}
	}
	return members, nil
}

// text returns the content of a string. It is not nil, and may alias v.
func (v value) text() ([]byte, error) {
	if !v.isString() {
		return nil, errors.New("must be a string")
	}
	if bytes.IndexByte(v, '\\') < 0 {
		return v[1 : len(v)-1], nil
	}

	text, err := jsontext.AppendUnquote(nil, v)
	if err != nil { // the only fault that parseJSON lets through
		return nil, errors.New("has half of a Unicode surrogate pair")
	}
	return text, nil
}

// unquoted returns the text of a number, which may be in quotes.
func (v value) unquoted() string { return string(bytes.Trim(v, `"`)) }

// appendComma separates an item from the previous one of its object or array.
func appendComma(dst []byte) []byte {
	if last := dst[len(dst)-1]; last != '{' && last != '[' {
		return append(dst, ',')
	}
	return dst
}

// appendName begins a member of the object that is open at the end of dst.
func appendName(dst []byte, name string) []byte {
	return append(appendString(appendComma(dst), name), ':')
}

// appendString appends valid UTF-8 as a string.
func appendString[T string | []byte](dst []byte, s T) []byte {
	dst, _ = jsontext.AppendQuote(dst, s)
	return dst
}
