// Package column has one table of columns for each kind of object that both ctl and the HTTP API list. A new column is
// one entry in its table, which also gives ctl its help.
//
// Both interfaces follow RabbitMQ's, and those differ in places. Statistics are no values of an object: packages command
// and resource add them to whole batches of rows.
package column

import (
	"cmp"
	"maps"
	"reflect"
	"slices"
	"strings"
)

// Column is one value of a T. Without a function, it is a field of the T or a statistic.
type Column[T any] struct {
	Name string
	Help string // ctl offers the columns that have one

	Value     func(T) any
	Ctl, HTTP func(T) any // for a value that only one interface has, or that differs
}

// Absent is the value of a column that a row does not have.
var Absent any = absent{}

type absent struct{}

// when returns v or Absent.
func when(isPresent bool, v any) any {
	if isPresent {
		return v
	}
	return Absent
}

// Table has the columns of a T.
type Table[T any] struct {
	HasFields bool // a row also has the Fields of the T, unless a column replaces them
	Columns   []Column[T]
}

// Selection has the names of some columns. nil selects all.
type Selection map[string]bool

// Has reports whether a column is selected.
func (s Selection) Has(name string) bool { return s == nil || s[name] }

// Row returns the row that ctl gets.
func (t Table[T]) Row(v T) map[string]any {
	return t.build(v, nil, func(c *Column[T]) func(T) any { return c.Ctl })
}

// Object returns the object of the HTTP API.
func (t Table[T]) Object(v T) map[string]any { return t.PartialObject(v, nil) }

// PartialObject is like Object, but may omit the columns that are not selected.
func (t Table[T]) PartialObject(v T, selected Selection) map[string]any {
	return t.build(v, selected, func(c *Column[T]) func(T) any { return c.HTTP })
}

func (t Table[T]) build(v T, selected Selection, own func(*Column[T]) func(T) any) map[string]any {
	row := make(map[string]any, cmp.Or(2*len(selected), len(t.Columns))) // the callers add statistics
	if t.HasFields {
		row = Fields(v)
	}

	for i := range t.Columns {
		c := &t.Columns[i]
		value := own(c)
		if value == nil {
			value = c.Value
		}
		if value != nil && selected.Has(c.Name) {
			row[c.Name] = value(v)
		}
	}

	maps.DeleteFunc(row, func(_ string, v any) bool { return v == Absent })
	return row
}

// Fields returns the fields that the JSON of a struct, or of a pointer to one, would have. Their values keep their types,
// apart from pointers, which are followed.
func Fields(v any) map[string]any {
	row, value := map[string]any{}, reflect.Indirect(reflect.ValueOf(v))
	for f, field := range value.Fields() {
		if f.Anonymous { // its fields may have the Go names of the outer ones
			maps.Copy(row, Fields(field.Interface()))
			continue
		}

		tag := strings.Split(f.Tag.Get("json"), ",")
		if tag[0] == "" || tag[0] == "-" {
			continue
		}

		isEmpty := field.IsZero() || (field.Kind() == reflect.Slice || field.Kind() == reflect.Map) && field.Len() == 0
		switch options := tag[1:]; {
		case slices.Contains(options, "omitempty") && isEmpty && field.Kind() != reflect.Struct:
		case slices.Contains(options, "omitzero") && field.IsZero():
		case field.Kind() == reflect.Pointer && field.IsNil():
			row[tag[0]] = nil
		default:
			row[tag[0]] = reflect.Indirect(field).Interface()
		}
	}
	return row
}
