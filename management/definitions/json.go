package definitions

import (
	"cmp"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"iter"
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
	if r.d.PeekKind() != '{' {
		if err := r.skipValue(); err != nil {
			return nil, r.syntaxError(err)
		}
		line := r.currentLine()
		return nil, cmp.Or(r.expectEOF(), fmt.Errorf("line %d: a definitions file must be a JSON object", line))
	}

	sections := map[string]section{}
	err := r.readMembers(func(name string) error {
		start := r.nextValueOffset()
		firstLine := r.lineAt(start)
		if err := r.skipValue(); err != nil {
			return err
		}

		if slices.Contains(names, name) {
			sections[name] = section{text[start:r.d.InputOffset()], firstLine, r.currentLine()}
		}
		return nil
	})
	if err != nil {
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
		if t, _ := r.d.ReadToken(); t.Kind() != '[' {
			return
		}
		for r.d.PeekKind() != ']' {
			if p, err := r.readEntry(limit); !yield(p, err) || err != nil {
				return
			}
		}
	}
}

const jsonWhitespace = " \t\r\n"

// nestingMax limits the nesting of lists and objects.
const nestingMax = 100

var errNesting = fmt.Errorf("lists and objects are nested more than %d levels deep", nestingMax)

type jsonParser struct {
	d      *jsontext.Decoder
	text   string
	offset int // up to which the lines are counted
	line   int // at offset

	valueCount, valueLimit int // values read in the current entry, and their maximum
}

func newJSONParser(text string, line int) *jsonParser {
	d := jsontext.NewDecoder(strings.NewReader(text), jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
	return &jsonParser{d: d, text: text, line: line}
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
	line := r.currentLine()
	if _, err := r.d.ReadToken(); err != io.EOF {
		return fmt.Errorf("line %d: unexpected text after the end of the JSON document", line)
	}
	return nil
}

func (r *jsonParser) readValue() (jsonValue, error) {
	if r.valueCount++; r.valueCount > r.valueLimit {
		return jsonValue{}, fmt.Errorf("an object or a list has more than %d values", r.valueLimit)
	}
	if r.d.StackDepth() >= nestingMax {
		return jsonValue{}, errNesting
	}
	if r.d.PeekKind() == '{' {
		return r.readObject()
	}

	t, err := r.d.ReadToken()
	p := jsonValue{line: r.currentLine()}
	switch t.Kind() {
	case '[':
		return r.readElements()
	case '"':
		p.v = t.String()
	case '0':
		p.v = json.Number(t.String())
	case 't', 'f':
		p.v = t.Bool()
	}
	return p, err
}

// skipValue checks the syntax of a value of any size, and keeps only one token in memory.
func (r *jsonParser) skipValue() error {
	outer := r.d.StackDepth()
	for {
		if _, err := r.d.ReadToken(); err != nil {
			return err
		}

		switch depth := r.d.StackDepth(); {
		case depth > nestingMax:
			return errNesting
		case depth == outer:
			return nil
		}
	}
}

// readElements reads the rest of a list.
func (r *jsonParser) readElements() (jsonValue, error) {
	list := []jsonValue{}
	for r.d.PeekKind() != ']' {
		p, err := r.readValue()
		if err != nil {
			return jsonValue{}, err
		}
		list = append(list, p)
	}

	_, err := r.d.ReadToken()
	return jsonValue{r.currentLine(), list}, err
}

func (r *jsonParser) readObject() (jsonValue, error) {
	line, object := r.lineAt(r.nextValueOffset()), map[string]jsonValue{}
	err := r.readMembers(func(name string) (err error) {
		object[name], err = r.readValue()
		return err
	})
	return jsonValue{line, object}, err
}

// readMembers reads an object. readValue reads the value of each member.
func (r *jsonParser) readMembers(readValue func(name string) error) error {
	_, _ = r.d.ReadToken() // the caller has seen the brace
	for {
		name, err := r.d.ReadToken()
		if err != nil || name.Kind() == '}' {
			return err
		}
		if err := readValue(name.String()); err != nil {
			return err
		}
	}
}

// nextValueOffset returns where the next value begins, if the text is valid.
func (r *jsonParser) nextValueOffset() int {
	rest := strings.TrimLeft(r.text[r.d.InputOffset():], jsonWhitespace+":,")
	return len(r.text) - len(rest)
}

func (r *jsonParser) currentLine() int { return r.lineAt(int(r.d.InputOffset())) }

// lineAt returns the line of an offset, unless a later one was asked for.
func (r *jsonParser) lineAt(offset int) int {
	offset = max(r.offset, min(offset, len(r.text)))
	r.line += strings.Count(r.text[r.offset:offset], "\n")
	r.offset = offset
	return r.line
}

// syntaxError adds the line number to a parse error.
func (r *jsonParser) syntaxError(err error) error {
	if err == io.EOF || errors.Is(err, io.ErrUnexpectedEOF) {
		return fmt.Errorf("line %d: unexpected end of file", 1+strings.Count(strings.TrimRight(r.text, jsonWhitespace), "\n"))
	}
	if syntax, ok := errors.AsType[*jsontext.SyntacticError](err); ok {
		return fmt.Errorf("line %d: %w", r.lineAt(int(syntax.ByteOffset)), syntax.Err)
	}
	return fmt.Errorf("line %d: %w", r.currentLine(), err)
}
