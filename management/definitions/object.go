package definitions

import (
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/mq"
)

// Object is the JSON object in a request body. Its values are parsed as leniently as those of a definitions
// file.
type Object struct {
	record
	ownErrs errorList
}

// ParseObject reads an object. An empty text, "" and null stand for an empty object.
func ParseObject(text []byte) (*Object, error) {
	o := &Object{record: record{line: 1, description: "body"}}
	o.errs = &o.ownErrs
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

// ParseChangedArguments reads a JSON object with the arguments that a change of q sets; see ChangedArguments. An empty
// text stands for none.
func ParseChangedArguments(q *meta.Queue, text json.RawMessage) (mq.Table, error) {
	if len(text) == 0 {
		return nil, nil
	}
	o, err := ParseObject([]byte(`{"arguments":` + string(text) + `}`))
	if err != nil {
		return nil, err
	}

	args := ChangedArguments(inFormOfQueue(q, o.QueueArguments()))
	return args, o.Err()
}

// Has reports whether a key has a non-null value.
func (o *Object) Has(key string) bool { return o.has(key) }

// Text, Flag, Int, List and Table return a value. A value of another type is recorded as an error.
func (o *Object) Text(key string) string               { return o.text(key, "") }
func (o *Object) Flag(key string) bool                 { return o.flag(key, false) }
func (o *Object) Int(key string, fallback int64) int64 { return o.integer(key, fallback) }
func (o *Object) List(key string) []string             { return append([]string{}, o.list(key)...) }
func (o *Object) Table(key string) mq.Table            { return o.table(key) }

// QueueArguments returns the table "arguments" of a queue. An ambiguous value is recorded as an error.
func (o *Object) QueueArguments() mq.Table {
	o.checkSettings("arguments", "x-")
	return o.table("arguments")
}

// ExchangeArguments returns the table "arguments" of an exchange, with a number for each text such as 90min.
func (o *Object) ExchangeArguments() mq.Table {
	args := o.table("arguments")
	for i, f := range args {
		unit, isTyped := exchangeUnits[f.Key]
		text, _ := f.Value.(string)
		if !isTyped || strings.Trim(text, "0123456789") == "" { // digits have the meaning that RabbitMQ gives them
			continue
		}

		if n, err := unit.Parse(text); err == nil {
			args[i].Value = n
		} else if typed.IsAmbiguous(err) {
			o.errs.add(o.line, "%s: %s: %v", o.description, f.Key, err)
		}
	}
	return args
}

// PolicyDefinition is like QueueArguments, for the table "definition" of a policy.
func (o *Object) PolicyDefinition() mq.Table {
	o.checkSettings("definition", "")
	return o.table("definition")
}

// Limit returns the value of a key as the limit with a name; see ParseLimit.
func (o *Object) Limit(key, name string) int64 {
	n, err := ParseLimit(name, o.fields[key].v)
	if err != nil && o.has(key) {
		o.errs.add(o.line, "%s: '%s': %v", o.description, key, err)
	}
	return n
}

// Object returns a nested object. Its errors are recorded in o.
func (o *Object) Object(key string) *Object {
	return &Object{record: record{line: 1, description: key, fields: o.object(key), errs: o.errs}}
}

// ShortString returns a string of at most 255 bytes, such as a routing key.
func (o *Object) ShortString(key string) string { return o.shortString(key) }

// RequiredText returns a string, and records an error if it is missing.
func (o *Object) RequiredText(key string) string {
	o.Require(key)
	return o.text(key, "")
}

// Require records an error for each key that is missing.
func (o *Object) Require(keys ...string) {
	for _, key := range keys {
		if _, ok := o.fields[key]; !ok {
			o.ownErrs = append(o.ownErrs, fmt.Sprintf("[{key_missing,<<\"%s\">>}]", key))
		}
	}
}

// JSON returns a value encoded as JSON.
func (o *Object) JSON(key string) string {
	b, err := json.Marshal(plainJSON(o.fields[key]))
	if err != nil { // unreachable: the value was parsed from JSON
		return "null"
	}
	return string(b)
}

// Err returns the errors recorded for the values that were read.
func (o *Object) Err() error {
	if len(o.ownErrs) == 0 {
		return nil
	}
	return api.Refused(api.ExitData, "%s", joinErrors(o.ownErrs))
}
