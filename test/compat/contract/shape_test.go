package contract

import (
	"bytes"
	"encoding/json"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strconv"
	"strings"
)

// field is a value in a response: its path, with [] for list elements, and its JSON value. A variable value
// is replaced by its type name.
type field struct{ key, value string }

type fields []field

const (
	lineWidth = 118
	textMax   = 140 // longer strings are recorded by type only
)

// shapeOf returns the fields of a JSON body. It applies the names replacer to every key and string value.
func shapeOf(body []byte, names *strings.Replacer) fields {
	if len(bytes.TrimSpace(body)) == 0 {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(body))
	d.UseNumber()
	var v any
	if err := d.Decode(&v); err != nil {
		return fields{{"", "no-json"}}
	}
	s := fieldCollector{names, map[string]map[string]bool{}}
	s.walk("", v)
	var all fields
	for _, key := range slices.Sorted(maps.Keys(s.values)) {
		all = append(all, field{key, mergeValues(slices.Sorted(maps.Keys(s.values[key])))})
	}
	return all
}

// fieldCollector collects the distinct values of each field.
type fieldCollector struct {
	names  *strings.Replacer
	values map[string]map[string]bool
}

func (s *fieldCollector) walk(key string, v any) {
	if ignoredFields.MatchString(key) {
		return
	}
	if key == "reason" || strings.HasSuffix(key, ".reason") {
		v = "" // free text, which in RabbitMQ may contain Erlang terms
	}
	add := func(value string) {
		if s.values[key] == nil {
			s.values[key] = map[string]bool{}
		}
		s.values[key][value] = true
	}
	switch v := v.(type) {
	case map[string]any:
		if len(v) == 0 {
			add("{}")
		}
		for name, inner := range v {
			s.walk(strings.TrimPrefix(key+"."+strings.ReplaceAll(s.names.Replace(name), " ", "_"), "."), inner)
		}
	case []any:
		if len(v) == 0 {
			add("[]")
		}
		for _, inner := range v {
			s.walk(key+"[]", inner)
		}
	case string:
		v = s.names.Replace(v)
		if variableFields.MatchString(key) || len(v) > textMax || erlangTerm.MatchString(v) {
			add("text")
			break
		}
		var b bytes.Buffer
		e := json.NewEncoder(&b)
		e.SetEscapeHTML(false)
		_ = e.Encode(v) // encoding a string cannot fail
		add(strings.TrimSpace(b.String()))
	case json.Number:
		if variableFields.MatchString(key) {
			add("number")
			break
		}
		add(v.String())
	default:
		b, _ := json.Marshal(v)
		add(string(b))
	}
}

// mergeValues returns a field's only value, or its types if list elements have several values.
func mergeValues(values []string) string {
	if len(values) == 1 {
		return values[0]
	}
	types := map[string]bool{}
	for _, v := range values {
		types[typeOf(v)] = true
	}
	return strings.Join(slices.Sorted(maps.Keys(types)), "|")
}

// erlangTerm matches strings that contain an Erlang term. Only their type is compared.
var erlangTerm = regexp.MustCompile(`<<|\{[a-z_]+,`)

func typeOf(value string) string {
	if strings.HasPrefix(value, `"`) {
		return "text"
	}
	if _, err := strconv.ParseFloat(value, 64); err == nil {
		return "number"
	}
	if value == "true" || value == "false" {
		return "flag"
	}
	return value
}

// String formats the fields in wrapped lines.
func (all fields) String() string {
	var b strings.Builder
	width := 0
	for _, f := range all {
		word := f.key + ":" + f.value
		switch {
		case width == 0:
			b.WriteString("  ")
		case width+1+len(word) > lineWidth:
			b.WriteString("\n  ")
			width = 0
		default:
			b.WriteString(" ")
		}
		b.WriteString(word)
		width += 1 + len(word)
	}
	if width > 0 {
		b.WriteString("\n")
	}
	return b.String()
}

// fieldPattern matches a formatted field: its key, then a JSON string or a token without spaces.
var fieldPattern = regexp.MustCompile(`([^\s:"]*):("(?:[^"\\]|\\.)*"|\S+)`)

func parseFields(line string) (all fields) {
	for _, m := range fieldPattern.FindAllStringSubmatch(line, -1) {
		all = append(all, field{m[1], m[2]})
	}
	return all
}

// equivalentValues maps values that Erlang does not distinguish to Warren's form.
var equivalentValues = map[string]string{"[]": "{}", `""`: "null", "0.0": "0"}

// compare describes the fields that differ.
func (want fields) compare(got fields, isKnown func(string) bool) (diffs []string) {
	gotValues := map[string]string{}
	for _, f := range got {
		gotValues[f.key] = f.value
	}
	wanted := map[string]bool{}
	for _, f := range want {
		wanted[f.key] = true
		value, ok := gotValues[f.key]
		switch {
		case ok && (value == f.value || equivalentValues[f.value] == value) || isKnown(f.key):
		case !ok:
			diffs = append(diffs, fmt.Sprintf("missing %s:%s", f.key, f.value))
		default:
			diffs = append(diffs, fmt.Sprintf("%s is %s, want %s", f.key, value, f.value))
		}
	}
	for _, f := range got {
		if !wanted[f.key] && !isKnown(f.key) {
			diffs = append(diffs, fmt.Sprintf("unexpected %s:%s", f.key, f.value))
		}
	}
	return diffs
}
