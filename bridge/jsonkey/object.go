// Package jsonkey reads the keys of a link's parameter.
package jsonkey

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"warren/internal/typed"
	"warren/internal/typo"
	"warren/mq/fieldtable"
)

// Object reads the keys of a JSON object. Reading a key removes it, so the keys that remain are unknown. Only
// the first error is kept. No error quotes a value, because that may be a password.
type Object struct {
	path      string // precedes the keys in errors
	values    map[string]any
	knownKeys map[string]bool // the keys that were asked for
	err       *error
}

// Decode parses a JSON object. It returns false if value is not one.
func Decode(value []byte) (Object, bool) {
	o := Object{knownKeys: map[string]bool{}, err: new(error)}
	d := json.NewDecoder(bytes.NewReader(value))
	d.UseNumber()
	ok := d.Decode(&o.values) == nil && o.values != nil
	return o, ok
}

// Err returns the first error that Fail recorded.
func (o Object) Err() error { return *o.err }

// WithOwnError returns an Object for the same keys, whose errors o does not report.
func (o Object) WithOwnError() Object {
	o.err = new(error)
	return o
}

// Unread returns the keys that have not been read, with their values.
func (o Object) Unread() map[string]any { return o.values }

// Fail records an error for a key, unless an earlier error has been recorded.
func (o Object) Fail(key, format string, args ...any) {
	if *o.err == nil {
		*o.err = fmt.Errorf("%s%s: %s", o.path, key, fmt.Sprintf(format, args...))
	}
}

// Take removes a key and returns its value, of any type.
func (o Object) Take(key string) (any, bool) {
	o.knownKeys[key] = true
	v, ok := o.values[key]
	delete(o.values, key)
	return v, ok
}

// OrLegacy returns key if the object has it, and otherwise legacy. As in RabbitMQ, the legacy key is ignored
// if both are present.
func (o Object) OrLegacy(key, legacy string) string {
	if _, ok := o.values[key]; ok {
		delete(o.values, legacy)
		return key
	}
	return legacy
}

// Finish records an error for the first key that has not been read.
func (o Object) Finish() {
	if len(o.values) == 0 {
		return
	}
	key, advice := slices.Min(slices.Collect(maps.Keys(o.values))), "remove it or check its spelling"
	if suggestion := typo.Nearest(key, slices.Sorted(maps.Keys(o.knownKeys))); suggestion != "" {
		advice = "did you mean " + suggestion + "?"
	}
	o.Fail(fmt.Sprintf("%.64q", key), "unknown key; %s", advice)
}

// Text returns a short string, or nil if the key is absent.
func (o Object) Text(key string) *string {
	v, ok := o.Take(key)
	if !ok {
		return nil
	}
	s, ok := v.(string)
	if !ok || len(s) > fieldtable.ShortStringMax {
		o.Fail(key, "must be a string of at most %d bytes", fieldtable.ShortStringMax)
	}
	return &s
}

// Name returns a short string that is not empty, or "" if the key is absent.
func (o Object) Name(key string) string {
	s := o.Text(key)
	if s == nil {
		return ""
	}
	if *s == "" {
		o.Fail(key, "must not be empty")
	}
	return *s
}

// Names returns a list of strings that are not empty.
func (o Object) Names(key string) (names []string) {
	v, ok := o.Take(key)
	items, isList := v.([]any)
	for _, item := range items {
		name, _ := item.(string)
		names = append(names, name)
	}
	if ok && (!isList || slices.Contains(names, "")) {
		o.Fail(key, "must be a list of names")
	}
	return names
}

// Choice returns the key's value, which must be one of values. The default is values[0].
func (o Object) Choice(key string, values ...string) string {
	v, ok := o.Take(key)
	s, _ := v.(string)
	if slices.Contains(values, s) {
		return s
	}
	if ok {
		o.Fail(key, "must be one of %s", strings.Join(values, ", "))
	}
	return values[0]
}

// Boolean returns the key's value, or fallback if the key is not set.
func (o Object) Boolean(key string, fallback bool) bool {
	v, ok := o.Take(key)
	if !ok {
		return fallback
	}
	b, ok := v.(bool)
	if !ok {
		o.Fail(key, "must be true or false")
	}
	return b
}

// OwnBoolean is like Boolean, for a key that RabbitMQ lacks. Its value can also be a text such as "no".
func (o Object) OwnBoolean(key string, fallback bool) bool {
	text, _ := o.values[key].(string)
	if on, err := typed.Bool(text); err == nil {
		o.values[key] = on
	}
	return o.Boolean(key, fallback)
}

// Number returns the key's value, which must be between minValue and maxValue, and reports whether it is
// present and valid.
func (o Object) Number(key string, minValue, maxValue int64) (float64, bool) {
	v, ok := o.Take(key)
	if !ok {
		return 0, false
	}
	text, _ := v.(json.Number)
	n, err := text.Float64()
	if err != nil || n < float64(minValue) || n > float64(maxValue) {
		o.Fail(key, "must be a number from %d to %d", minValue, maxValue)
		return 0, false
	}
	return n, true
}

// Integer is like Number, but also records an error if the value has a fractional part.
func (o Object) Integer(key string, minValue, maxValue int64) (int64, bool) {
	n, ok := o.Number(key, minValue, maxValue)
	if n != math.Trunc(n) {
		o.Fail(key, "must be a whole number")
	}
	return int64(n), ok
}

// Nested returns an object within o. RabbitMQ exports an empty one as an empty list.
func (o Object) Nested(key string) Object {
	v, ok := o.Take(key)
	values, isObject := v.(map[string]any)
	if list, isList := v.([]any); ok && !isObject && (!isList || len(list) > 0) {
		o.Fail(key, "must be a JSON object")
	}
	return Object{path: key + ".", values: values, knownKeys: map[string]bool{}, err: o.err}
}
