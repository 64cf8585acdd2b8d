// Package openapitest parses Warren's OpenAPI document and validates JSON values against its schemas.
// It supports only the keywords that the document uses, and rejects all others. Only tests import it.
package openapitest

import (
	"bytes"
	"encoding/json"
	"path"
	"strings"
	"testing"

	"warren/management/openapi"
)

// Document is the parsed OpenAPI document.
type Document struct {
	OpenAPI, Info, Security json.RawMessage

	Servers    []Server
	Tags       []struct{ Name, Description string }
	Paths      Ordered[Ordered[*Operation]]
	Components struct {
		SecuritySchemes json.RawMessage
		Parameters      map[string]Parameter
		Responses       Ordered[Response]
		Schemas         Ordered[*Schema]
	}
}

// Server is a base URL, relative to the document's.
type Server struct{ URL, Description string }

// Operation is one method of one path.
type Operation struct {
	Method, Path string `json:"-"`

	OperationID, Summary, Description string
	RequiredTag                       string `json:"x-required-tag"`
	Tags                              []string
	Security                          json.RawMessage
	Servers                           []Server
	Parameters                        []Parameter
	RequestBody                       *struct {
		Required bool
		Content  Content
	}
	Responses Ordered[Response]
}

// Pattern returns the method and the path, as the routers write them.
func (o *Operation) Pattern() string { return o.Method + " " + o.Path }

// Parameter is a path or query parameter. Ref is set if operations share it.
type Parameter struct {
	Ref                   string `json:"$ref"`
	Name, In, Description string
	Required              bool
	Schema                *Schema
}

// Response describes one status code. Ref is set if operations share it.
type Response struct {
	Ref         string `json:"$ref"`
	Description string
	Content     Content
}

// Content maps media types to the schemas of bodies.
type Content map[string]struct{ Schema *Schema }

// JSON returns the schema of a JSON body, or nil.
func (c Content) JSON() *Schema { return c["application/json"].Schema }

// Load parses the document, and resolves the references to parameters and responses.
func Load(t *testing.T) *Document {
	t.Helper()
	d := &Document{}
	if err := decodeStrictly(openapi.Document(), d); err != nil {
		t.Fatalf("openapi.json: %v", err)
	}
	for _, p := range d.Paths {
		for _, method := range p.Value {
			o := method.Value
			o.Method, o.Path = strings.ToUpper(method.Key), p.Key
			for i, parameter := range o.Parameters {
				if parameter.Ref != "" {
					o.Parameters[i] = d.Components.Parameters[path.Base(parameter.Ref)]
					o.Parameters[i].Ref = parameter.Ref
				}
			}
			for i, r := range o.Responses {
				if r.Value.Ref != "" {
					o.Responses[i].Value = d.Components.Responses.Get(path.Base(r.Value.Ref))
					o.Responses[i].Value.Ref = r.Value.Ref
				}
			}
		}
	}
	return d
}

// Operations returns all operations in the document's order.
func (d *Document) Operations() (operations []*Operation) {
	for _, p := range d.Paths {
		for _, method := range p.Value {
			operations = append(operations, method.Value)
		}
	}
	return operations
}

// Operation returns the operation with a pattern such as "GET /healthz", or nil.
func (d *Document) Operation(pattern string) *Operation {
	method, route, _ := strings.Cut(pattern, " ")
	return d.Paths.Get(route).Get(strings.ToLower(method))
}

// Ordered is a JSON object that keeps the order of its members.
type Ordered[T any] []Member[T]

// Member is a key and its value.
type Member[T any] struct {
	Key   string
	Value T
}

// Get returns the value of a key, or the zero value.
func (o Ordered[T]) Get(key string) (value T) {
	for _, m := range o {
		if m.Key == key {
			return m.Value
		}
	}
	return value
}

// UnmarshalJSON implements json.Unmarshaler.
func (o *Ordered[T]) UnmarshalJSON(text []byte) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	if _, err := d.Token(); err != nil {
		return err
	}
	for d.More() {
		key, err := d.Token()
		if err != nil {
			return err
		}
		var m Member[T]
		m.Key, _ = key.(string)
		if err := d.Decode(&m.Value); err != nil {
			return err
		}
		*o = append(*o, m)
	}
	return nil
}

func decodeStrictly(text []byte, dst any) error {
	d := json.NewDecoder(bytes.NewReader(text))
	d.DisallowUnknownFields()
	return d.Decode(dst)
}
