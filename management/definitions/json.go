package definitions

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"math"
	"slices"
	"strings"
)

// jsonValue is a parsed JSON value with its line number. v is nil, a bool, a json.Number, a string,
// []jsonValue or map[string]jsonValue.
type jsonValue struct {
	line int
	v    any
}

// ValuesMax bounds the values in a request's body, and in one entry of a definitions file. A parsed
// value takes up to a hundred times the memory of its text. A field table in a frame of the default
// size has fewer values.
const ValuesMax = 150_000

// readJSON parses a text that consists of one JSON value.
func readJSON(text string) (jsonValue, error) {
	r := newJSONParser(text, 1)
	root, err := r.readEntry(ValuesMax)
	if err != nil {
		return jsonValue{}, err
	}
	return root, r.expectEOF()
}

// section is a value in the outermost object of a file. It is valid JSON, but not yet parsed.
type section struct {
	text                string
	firstLine, lastLine int // first and last line numbers
}

// readSections checks the syntax of a file, and returns the named values of its outermost object.
func readSections(text string, names []string) (map[string]section, error) {
	r := newJSONParser(text, 1)
	r.discard = true
	if !strings.HasPrefix(strings.TrimLeft(text, jsonWhitespace), "{") {
		root, err := r.readEntry(math.MaxInt)
		return nil, cmp.Or(err, r.expectEOF(), fmt.Errorf("line %d: a definitions file must be a JSON object", root.line))
	}
	if _, err := r.readToken(); err != nil {
		return nil, r.syntaxError(err)
	}
	sections := map[string]section{}
	for r.depth = 1; r.d.More(); {
		key, err := r.readToken()
		if err != nil {
			return nil, r.syntaxError(err)
		}
		r.advanceTo(len(text) - len(strings.TrimLeft(text[r.offset:], jsonWhitespace+":")))
		start, line := r.offset, r.line
		p, err := r.readEntry(math.MaxInt)
		if err != nil {
			return nil, err
		}
		if name := key.(string); slices.Contains(names, name) { // keys are always strings
			sections[name] = section{text[start:r.offset], line, p.line}
		}
	}
	if _, err := r.readToken(); err != nil {
		return nil, r.syntaxError(err)
	}
	return sections, r.expectEOF()
}

// isList reports whether the section is a list. One that is missing or null is an empty list.
func (s section) isList() bool { return s.text == "" || s.text == "null" || s.text[0] == '[' }

// entries parses the elements of a list one at a time, each of at most limit values.
func (s section) entries(limit int) iter.Seq2[jsonValue, error] {
	return func(yield func(jsonValue, error) bool) {
		r := newJSONParser(s.text, s.firstLine)
		if t, _ := r.readToken(); t != json.Delim('[') {
			return
		}
		for r.d.More() {
			if p, err := r.readEntry(limit); !yield(p, err) || err != nil {
				return
			}
		}
	}
}

const jsonWhitespace = " \t\r\n"

// nestingMax limits the nesting of lists and objects.
const nestingMax = 100

type jsonParser struct {
	d      *json.Decoder
	text   string
	offset int // bytes of text consumed
	line   int // line number at offset
	depth  int

	valueCount, valueLimit int  // values read in the current entry, and their maximum
	discard                bool // lists and objects are read, but stay empty
}

func newJSONParser(text string, line int) *jsonParser {
	r := &jsonParser{d: json.NewDecoder(strings.NewReader(text)), text: text, line: line}
	r.d.UseNumber()
	return r
}

// readEntry reads a value that consists of at most limit values.
func (r *jsonParser) readEntry(limit int) (jsonValue, error) {
	r.valueCount, r.valueLimit = 0, limit
	p, err := r.readValue()
	if err != nil {
		return jsonValue{}, r.syntaxError(err)
	}
	return p, nil
}

// expectEOF checks that nothing follows.
func (r *jsonParser) expectEOF() error {
	if _, err := r.d.Token(); err != io.EOF {
		return fmt.Errorf("line %d: unexpected text after the end of the JSON document", r.line)
	}
	return nil
}

func (r *jsonParser) readValue() (jsonValue, error) {
	t, err := r.readToken()
	if err != nil {
		return jsonValue{}, err
	}
	if r.valueCount++; r.valueCount > r.valueLimit {
		return jsonValue{}, fmt.Errorf("an object or a list has more than %d values", r.valueLimit)
	}
	if r.depth++; r.depth > nestingMax {
		return jsonValue{}, fmt.Errorf("lists and objects are nested more than %d levels deep", nestingMax)
	}
	defer func() { r.depth-- }()
	switch t {
	case json.Delim('['):
		list := []jsonValue{}
		for r.d.More() {
			p, err := r.readValue()
			if err != nil {
				return jsonValue{}, err
			}
			if !r.discard {
				list = append(list, p)
			}
		}
		_, err := r.readToken()
		return jsonValue{r.line, list}, err
	case json.Delim('{'):
		object := map[string]jsonValue{}
		line := r.line
		for r.d.More() {
			key, err := r.readToken()
			if err != nil {
				return jsonValue{}, err
			}
			p, err := r.readValue()
			if err != nil {
				return jsonValue{}, err
			}
			if !r.discard {
				object[key.(string)] = p // keys are always strings
			}
		}
		_, err := r.readToken()
		return jsonValue{line, object}, err
	}
	return jsonValue{r.line, t}, nil
}

func (r *jsonParser) readToken() (json.Token, error) {
	t, err := r.d.Token()
	r.advanceTo(int(r.d.InputOffset()))
	return t, err
}

func (r *jsonParser) advanceTo(offset int) {
	offset = max(r.offset, min(offset, len(r.text)))
	r.line += strings.Count(r.text[r.offset:offset], "\n")
	r.offset = offset
}

// syntaxError adds the line number to a parse error.
func (r *jsonParser) syntaxError(err error) error {
	if isEndOfInput(err) {
		return fmt.Errorf("line %d: unexpected end of file", 1+strings.Count(strings.TrimRight(r.text, jsonWhitespace), "\n"))
	}

	if syntax, ok := errors.AsType[*json.SyntaxError](err); ok {
		r.advanceTo(int(syntax.Offset) - 1) // the offset includes the invalid byte, which can be a newline
	}
	return fmt.Errorf("line %d: %w", r.line, err)
}

// isEndOfInput reports whether the text ended early. After Decoder.More, only the error's message shows that.
func isEndOfInput(err error) bool {
	return err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF) || err.Error() == "unexpected end of JSON input"
}
