package definitions

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"warren/management/api"
	"warren/mq"
)

// Object is a JSON object that a request brings. Its values are taken as those of a
// definitions file are.
type Object struct {
	record
	found errorList
}

// ParseObject reads an object. An empty text, "" and null stand for an empty object.
func ParseObject(text []byte) (*Object, error) {
	o := &Object{record: record{line: 1, what: "body"}}
	o.faults = &o.found
	if t := strings.TrimSpace(string(text)); t == "" || t == `""` || t == "null" {
		return o, nil
	}
	p, err := readJSON(string(text))
	if err != nil {
		return nil, err
	}
	fields, ok := p.v.(map[string]jsonValue)
	if !ok {
		return nil, errors.New("the request body is not a JSON object")
	}
	o.fields = fields
	return o, nil
}

// Has reports whether the object says anything of a key.
func (o *Object) Has(key string) bool { return o.has(key) }

// Text, Flag, Whole, List and Table read a value. One of another type is a fault.
func (o *Object) Text(key string) string                 { return o.text(key, "") }
func (o *Object) Flag(key string) bool                   { return o.flag(key, false) }
func (o *Object) Whole(key string, fallback int64) int64 { return o.integer(key, fallback) }
func (o *Object) List(key string) []string               { return append([]string{}, o.list(key)...) }
func (o *Object) Table(key string) mq.Table              { return o.table(key) }

// Object is an object in this one. What is wrong with it is a fault of this one.
func (o *Object) Object(key string) *Object {
	return &Object{record: record{line: 1, what: key, fields: o.object(key), faults: o.faults}}
}

// Short is a text of at most 255 bytes, such as a routing key.
func (o *Object) Short(key string) string { return o.shortString(key) }

// Needed is a text that must be there.
func (o *Object) Needed(key string) string {
	o.Must(key)
	return o.text(key, "")
}

// Must notes a fault for each key that is missing.
func (o *Object) Must(keys ...string) {
	for _, key := range keys {
		if _, ok := o.fields[key]; !ok {
			o.found = append(o.found, fmt.Sprintf("[{key_missing,<<\"%s\">>}]", key))
		}
	}
}

// JSON is a value as JSON.
func (o *Object) JSON(key string) string {
	b, err := json.Marshal(plainJSON(o.fields[key]))
	if err != nil { // it was JSON
		return "null"
	}
	return string(b)
}

// Err is what is wrong with the values that were read.
func (o *Object) Err() error {
	if len(o.found) == 0 {
		return nil
	}
	return api.Refused(api.ExitData, "%s", joinErrors(o.found))
}
