package pipe

import (
	"bytes"
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"
	"strings"
)

var errJSONArray = errors.New(`--json needs one object for each message, not an array: pass the input through "jq '.[]'"`)

// jsonObjects yields the objects of the input, each as soon as its last line has arrived. An object begins on a new
// line, so that an error can name it. A malformed one is yielded too, and its parser reports the error.
func jsonObjects(in io.Reader) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		var object jsonObject
		for line, err := range inputLines(in) {
			if err == nil {
				err = object.add(line)
			}
			if err != nil {
				yield(record{line: cmp.Or(object.firstLine, line.line)}, err)
				return
			}
			if object.hasEnded() && !yield(object.take(line.unterminated), nil) {
				return
			}
		}
		if object.lines > 0 {
			yield(object.take(true), nil)
		}
	}
}

// jsonObject collects the lines of one object. It follows only enough of the syntax to find the end.
type jsonObject struct {
	text      []byte
	firstLine int64
	lines     int

	depth     int  // of the open braces
	previous  byte // the latest byte outside of strings and white space
	malformed bool // no further line can make it valid
}

func (o *jsonObject) add(line record) error {
	trimmed := bytes.TrimSpace(line.text)
	switch {
	case len(trimmed) == 0:
		return nil
	case o.lines == 0 && trimmed[0] == '[':
		return errJSONArray
	case o.lines == 0:
		o.firstLine, o.text = line.line, slices.Clip(line.text)
	case len(o.text)+len(line.text) > lineBytesMax:
		return fmt.Errorf("the object is longer than %d MiB", lineBytesMax>>20)
	default:
		o.text = append(append(o.text, '\n'), line.text...)
	}
	o.lines++
	o.scan(trimmed)
	return nil
}

func (o *jsonObject) scan(line []byte) {
	inString := false
	for i := 0; i < len(line); i++ {
		c := line[i]
		switch {
		case inString && c == '\\':
			i++
			continue
		case c == '"':
			inString = !inString
		case inString, c <= ' ':
			continue
		case c == '{':
			// Without this check, an object that lacks its end would absorb all later ones.
			if o.depth > 0 && strings.IndexByte(":,[", o.previous) < 0 {
				o.malformed = true
			}
			o.depth++
		case c == '}':
			o.depth--
		}
		o.previous = c
	}
	o.malformed = o.malformed || inString
}

func (o *jsonObject) hasEnded() bool { return o.lines > 0 && (o.depth <= 0 || o.malformed) }

// take returns the object and resets o. It removes indentation, which would become part of a body that is not a string.
func (o *jsonObject) take(unterminated bool) record {
	r := record{o.firstLine, o.text, unterminated}
	var compact bytes.Buffer
	if o.lines > 1 && json.Compact(&compact, o.text) == nil {
		r.text = compact.Bytes()
	}
	*o = jsonObject{}
	return r
}
