package openapitest

import (
	"bytes"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"path"
	"slices"
	"strings"
)

// Schema is a JSON Schema.
type Schema struct {
	Ref                  string `json:"$ref"`
	Type                 Types
	Format, Description  string
	Enum                 []string
	Minimum, Maximum     *int64
	Default              json.RawMessage
	Examples             []json.RawMessage
	Items                *Schema
	OneOf                []*Schema
	Required             []string
	Properties           Ordered[*Schema]
	AdditionalProperties bool
}

// Types are the JSON types that a schema allows. An empty list allows all.
type Types []string

// UnmarshalJSON accepts one name or a list of names.
func (t *Types) UnmarshalJSON(text []byte) error {
	if bytes.HasPrefix(text, []byte(`"`)) {
		text = fmt.Appendf(nil, "[%s]", text)
	}
	return json.Unmarshal(text, (*[]string)(t))
}

// Validate checks a JSON text against a schema. It is stricter than JSON Schema: an object may have
// undocumented fields only if its schema sets additionalProperties.
func (d *Document) Validate(s *Schema, text []byte) error {
	decoder := json.NewDecoder(bytes.NewReader(text))
	decoder.UseNumber()
	var v any
	if err := decoder.Decode(&v); err != nil {
		return err
	}
	return d.validate(s, v, "$")
}

func (d *Document) validate(s *Schema, v any, location string) error {
	switch {
	case s == nil:
		return fmt.Errorf("%s is not documented", location)
	case s.Ref != "":
		return d.validate(d.Components.Schemas.Get(path.Base(s.Ref)), v, location)
	case s.OneOf != nil:
		return d.validateOneOf(s.OneOf, v, location)
	case s.Type == nil:
		return nil
	case !slices.Contains(s.Type, typeOf(v)) && (typeOf(v) != "integer" || !slices.Contains(s.Type, "number")): // an integer is a number
		return fmt.Errorf("%s has the type %s, want %v", location, typeOf(v), s.Type)
	}
	var errs []error
	switch v := v.(type) {
	case string:
		if s.Enum != nil && !slices.Contains(s.Enum, v) {
			return fmt.Errorf("%s is %q, want one of %v", location, v, s.Enum)
		}
	case json.Number:
		n, err := v.Float64()
		if typeOf(v) == "integer" {
			_, err = v.Int64()
		}
		if err != nil || s.Minimum != nil && n < float64(*s.Minimum) || s.Maximum != nil && n > float64(*s.Maximum) {
			return fmt.Errorf("%s is out of range: %s", location, v)
		}
	case []any:
		for i, item := range v {
			errs = append(errs, d.validate(s.Items, item, fmt.Sprintf("%s[%d]", location, i)))
		}
	case map[string]any:
		for _, name := range s.Required {
			if _, present := v[name]; !present {
				errs = append(errs, fmt.Errorf("%s.%s is missing", location, name))
			}
		}
		for _, name := range slices.Sorted(maps.Keys(v)) {
			if field := s.Properties.Get(name); field != nil || !s.AdditionalProperties {
				errs = append(errs, d.validate(field, v[name], location+"."+name))
			}
		}
	}
	return errors.Join(errs...)
}

func (d *Document) validateOneOf(choices []*Schema, v any, location string) error {
	var errs []error
	for _, s := range choices {
		if err := d.validate(s, v, location); err != nil {
			errs = append(errs, err)
		}
	}
	if matches := len(choices) - len(errs); matches != 1 {
		return errors.Join(fmt.Errorf("%s matches %d alternatives, want 1", location, matches), errors.Join(errs...))
	}
	return nil
}

func typeOf(v any) string {
	switch v := v.(type) {
	case bool:
		return "boolean"
	case string:
		return "string"
	case json.Number:
		if strings.ContainsAny(v.String(), ".eE") {
			return "number"
		}
		return "integer"
	case []any:
		return "array"
	case map[string]any:
		return "object"
	}
	return "null"
}
