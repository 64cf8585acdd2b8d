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

// field is a value in an answer: the way to it, with [] for the elements of a list, and
// its value as JSON. A value that varies has the name of its type instead.
type field struct{ key, value string }

type fields []field

const (
	lineWidth = 118
	textMax   = 140 // bytes of a text that are written down
)

// shapeOf are the fields of a body, in which names is applied to texts and keys.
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
	s := shape{names, map[string]map[string]bool{}}
	s.walk("", v)
	var all fields
	for _, key := range slices.Sorted(maps.Keys(s.found)) {
		all = append(all, field{key, mergeValues(slices.Sorted(maps.Keys(s.found[key])))})
	}
	return all
}

// shape gathers the values that there are of each field.
type shape struct {
	names *strings.Replacer
	found map[string]map[string]bool
}

func (s *shape) walk(key string, v any) {
	if ignoredFields.MatchString(key) {
		return
	}
	if key == "reason" || strings.HasSuffix(key, ".reason") {
		v = "" // for people to read; RabbitMQ's are terms of Erlang's at times
	}
	add := func(value string) {
		if s.found[key] == nil {
			s.found[key] = map[string]bool{}
		}
		s.found[key][value] = true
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
		_ = e.Encode(v) // a text always can be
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

// mergeValues is one text for all values that the elements of a list have.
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

// erlangTerm matches a text with a term of Erlang's: its type is enough.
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

// String has several fields in a line.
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

// fieldPattern is a field in a line: its key, then a JSON text or what has no space.
var fieldPattern = regexp.MustCompile(`([^\s:"]*):("(?:[^"\\]|\\.)*"|\S+)`)

func parseFields(line string) (all fields) {
	for _, m := range fieldPattern.FindAllStringSubmatch(line, -1) {
		all = append(all, field{m[1], m[2]})
	}
	return all
}

// equivalentValues are values that Erlang writes as others, since it has one word for both.
var equivalentValues = map[string]string{"[]": "{}", `""`: "null", "0.0": "0"}

// compare says which fields differ.
func (all fields) compare(got fields, excused func(string) bool) (diffs []string) {
	has := map[string]string{}
	for _, f := range got {
		has[f.key] = f.value
	}
	wanted := map[string]bool{}
	for _, f := range all {
		wanted[f.key] = true
		value, ok := has[f.key]
		switch {
		case ok && (value == f.value || equivalentValues[f.value] == value) || excused(f.key):
		case !ok:
			diffs = append(diffs, fmt.Sprintf("lacks %s:%s", f.key, f.value))
		default:
			diffs = append(diffs, fmt.Sprintf("%s is %s, want %s", f.key, value, f.value))
		}
	}
	for _, f := range got {
		if !wanted[f.key] && !excused(f.key) {
			diffs = append(diffs, fmt.Sprintf("has also %s:%s", f.key, f.value))
		}
	}
	return diffs
}
