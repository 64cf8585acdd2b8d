package definitions

import (
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"warren/internal/typed"
	"warren/management/api"
	"warren/mq"
	"warren/mq/fieldtable"
)

// record is an object in a definitions file. Its values are parsed leniently, as people and tools write them:
// a number or boolean as a string, an integer with a decimal point, a list as a comma-separated string. Any
// other value is recorded as an error.
type record struct {
	line        int
	fields      map[string]jsonValue
	errs        *errorList
	description string // names the record in errors
	fromFile    bool   // and not from a request for one object
	fromBackup  bool   // the record was exported from a cluster, so the limits on new input do not apply
}

const (
	// tableBytesMax bounds a field table, which every node keeps in its metadata. It is eight times
	// what a client can send in a frame of the default size.
	tableBytesMax = 1 << 20
	// shortStringBytesMax is the length of a short string of AMQP.
	shortStringBytesMax = 255
)

type errorList []string

func (f *errorList) add(line int, format string, args ...any) {
	*f = append(*f, fmt.Sprintf(format, args...)+fmt.Sprintf(" (line %d)", line))
}

// has reports whether a key has a non-null value.
func (r *record) has(key string) bool { return r.fields[key].v != nil }

func (r *record) addTypeError(key, want string) {
	p := r.fields[key]
	r.errs.add(max(r.line, p.line), "%s: '%s' must be %s", r.description, key, want)
}

// text returns a string value, or fallback if the key is missing.
func (r *record) text(key, fallback string) string {
	switch v := r.fields[key].v.(type) {
	case nil:
		return fallback
	case string:
		return v
	case json.Number:
		return v.String()
	}
	r.addTypeError(key, "a text")
	return fallback
}

// shortString returns a string that must fit an AMQP short string.
func (r *record) shortString(key string) string {
	s := r.text(key, "")
	if len(s) > shortStringBytesMax && !r.fromBackup {
		r.addTypeError(key, fmt.Sprintf("at most %d bytes long", shortStringBytesMax))
	}
	return s
}

// requiredText returns a string, and records an error if it is missing.
func (r *record) requiredText(key string) string {
	if !r.has(key) {
		r.errs.add(r.line, "%s: '%s' is missing", r.description, key)
	}
	return r.text(key, "")
}

func (r *record) flag(key string, fallback bool) bool {
	switch v := r.fields[key].v.(type) {
	case nil:
		return fallback
	case bool:
		return v
	case string:
		if b, err := typed.Bool(v); err == nil {
			return b
		}
	}
	r.addTypeError(key, "true or false")
	return fallback
}

func (r *record) integer(key string, fallback int64) int64 {
	if !r.has(key) {
		return fallback
	}

	n, err := parseUnits(r.fields[key].v, typed.Count)
	switch {
	case typed.IsAmbiguous(err):
		r.errs.add(r.fields[key].line, "%s: '%s': %v", r.description, key, err)
	case err != nil:
		r.addTypeError(key, "an integer")
	default:
		return n
	}
	return fallback
}

// list returns a list of strings, which may be given as a comma-separated string.
func (r *record) list(key string) (items []string) {
	switch v := r.fields[key].v.(type) {
	case nil:
		return nil
	case string:
		return api.ParseList(v)
	case []jsonValue:
		for _, p := range v {
			s, ok := p.v.(string)
			if !ok {
				r.addTypeError(key, "a list of strings")
				return nil
			}
			items = append(items, s)
		}
		return items
	}
	r.addTypeError(key, "a list of strings")
	return nil
}

// object returns an object value. Files written by Erlang encode an empty object as an empty list.
func (r *record) object(key string) map[string]jsonValue {
	switch v := r.fields[key].v.(type) {
	case nil:
		return nil
	case map[string]jsonValue:
		return v
	case []jsonValue:
		if len(v) == 0 {
			return nil
		}
	}
	r.addTypeError(key, "an object")
	return nil
}

// records returns a list of objects.
func (r *record) records(key string) (all []*record) {
	items, isList := r.fields[key].v.([]jsonValue)
	if !isList && r.has(key) {
		r.addTypeError(key, "a list of objects")
	}

	for _, item := range items {
		fields, isObject := item.v.(map[string]jsonValue)
		if !isObject {
			r.addTypeError(key, "a list of objects")
			return nil
		}
		all = append(all, &record{line: item.line, fields: fields, errs: r.errs, description: r.description + ", " + key, fromBackup: r.fromBackup})
	}
	return all
}

// table returns the arguments of a queue, an exchange or a binding, or the definition of a policy, sorted by
// key. Strings are not converted.
func (r *record) table(key string) mq.Table {
	object := r.object(key)
	var t mq.Table
	for name, p := range object {
		t = append(t, api.TableField(name, plainJSON(p)))
	}
	slices.SortFunc(t, func(a, b mq.Field) int { return strings.Compare(a.Key, b.Key) })
	err := fieldtable.CheckLimits(t)
	if size := len(fieldtable.Append(nil, t)); err == nil && size > tableBytesMax && !r.fromBackup {
		err = fmt.Errorf("it has %d bytes, the limit is %d", size, tableBytesMax)
	}
	if err != nil {
		r.addTypeError(key, "a valid field table: "+err.Error())
		return nil
	}
	return t
}

// plainJSON converts a jsonValue to plain Go values, without line numbers.
func plainJSON(p jsonValue) any {
	switch v := p.v.(type) {
	case []jsonValue:
		items := make([]any, len(v))
		for i := range v {
			items[i] = plainJSON(v[i])
		}
		return items
	case map[string]jsonValue:
		object := map[string]any{}
		for key, p := range v {
			object[key] = plainJSON(p)
		}
		return object
	}
	return p.v
}
