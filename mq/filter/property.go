package filter

import (
	"bytes"
	"errors"
	"fmt"

	"warren/mq/amqp10/codec"
)

// fieldsMax is the largest number of fields in a property filter.
const fieldsMax = 16

// ParseProperties returns the filter that compares fields of the properties section with the values of a map.
// A string that begins with &p: is a prefix, and one that begins with &s: is a suffix; && stands for an initial
// &. Null matches every value. The filter does not alias the map.
func ParseProperties(fields codec.Value) (Filter, error) {
	return parseFields(fields, func(name string, reference codec.Value) (expression, error) {
		position := findProperty(name, "-")
		if position < 0 {
			return nil, errors.New("the properties section has no such field")
		}
		if p, v := properties[position], decode(reference); !reference.IsNull() && !(p.bytes && v.kind == kindBytes || p.number && v.kind == kindInteger) {
			return nil, errors.New("the field cannot have a value of this type")
		}
		return parseReference(readProperty(position), reference)
	})
}

// ParseApplicationProperties is like ParseProperties, for the application properties. Null matches every
// message that has the key.
func ParseApplicationProperties(fields codec.Value) (Filter, error) {
	return parseFields(fields, func(key string, reference codec.Value) (expression, error) {
		if reference.IsNull() {
			return func(m *Message) value { return boolean(m.ApplicationProperties.Lookup(key).Code != 0) }, nil
		}
		return parseReference(readApplicationProperty(key), reference)
	})
}

func parseFields(fields codec.Value, parseField func(name string, reference codec.Value) (expression, error)) (f Filter, _ error) {
	errShape := fmt.Errorf("expected a map of 1 to %d fields, with their names as keys", fieldsMax)
	for name, reference := range fields.Pairs() {
		if !name.IsText() || len(f.conditions) == fieldsMax {
			return Filter{}, errShape
		}
		reference.Data = bytes.Clone(reference.Data)
		condition, err := parseField(string(name.Data), reference)
		if err != nil {
			return Filter{}, fmt.Errorf("field %.64q: %w", name.Data, err)
		}
		f.conditions = append(f.conditions, condition)
	}
	if len(f.conditions) == 0 {
		return Filter{}, errShape
	}
	return f, nil
}

// parseReference returns the condition that a field matches a reference value.
func parseReference(field expression, reference codec.Value) (expression, error) {
	want := decode(reference)
	switch text := want.bytes; {
	case reference.IsNull():
		return constant(boolean(true)), nil
	case want.kind == kindUnknown:
		return nil, errors.New("expected a string, a symbol, a binary, a UUID, a boolean, an integer, a float or a timestamp")
	case reference.Kind() != codec.String || !bytes.HasPrefix(text, []byte("&")):
	case bytes.HasPrefix(text, []byte("&&")):
		want.bytes = text[1:]
	case bytes.HasPrefix(text, []byte("&p:")):
		return like(field, &pattern{prefix: text[3:], wildcards: true}), nil
	case bytes.HasPrefix(text, []byte("&s:")):
		return like(field, &pattern{suffix: text[3:], wildcards: true}), nil
	default:
		return nil, errors.New("unknown modifier: use &p: for a prefix, &s: for a suffix, or && for a value that begins with &")
	}
	return comparison("=", field, constant(want)), nil
}
