package pipe

import (
	"bytes"
	"encoding/json"
	"encoding/json/jsontext"
	"errors"
	"fmt"
	"io"
	"iter"
	"slices"

	"warren/internal/textfile"
)

var errJSONArray = errors.New(`--json needs one object for each message, not an array: pass the input through "jq '.[]'"`)

// jsonObjects yields the objects of the input, each as soon as its last line has arrived. An object begins on a new
// line, so that an error can name it. A malformed one is yielded too, and its parser reports the error.
func jsonObjects(in io.Reader) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		next, stop := iter.Pull2(inputLines(textfile.NewReader(in)))
		defer stop()

		decoder := new(jsontext.Decoder)
		for {
			// The decoder only finds the end. It reads no line beyond that, or beyond a mistake.
			object := objectLines{next: next}
			decoder.Reset(&object, jsontext.AllowDuplicateNames(true), jsontext.AllowInvalidUTF8(true))
			_, _ = decoder.ReadValue()

			if object.err != nil {
				yield(record{line: object.line}, object.err)
				return
			}
			if object.count == 0 || !yield(object.compacted(), nil) {
				return
			}
		}
	}
}

// objectLines collects the lines of one object while a decoder reads them.
type objectLines struct {
	next func() (record, error, bool)

	record
	count  int
	unread []byte // of the latest line
	isOpen bool   // the end of the latest line is unread
	err    error
}

// Read implements io.Reader.
func (o *objectLines) Read(b []byte) (int, error) {
	for !o.isOpen {
		line, err, more := o.next()
		if !more {
			o.unterminated = true
			return 0, io.EOF
		}
		if o.count == 0 {
			o.line = line.line
		}
		if o.err = err; err == nil {
			o.err = o.add(line)
		}
		if o.err != nil {
			return 0, o.err
		}
	}

	if len(o.unread) == 0 {
		o.isOpen = false
		return copy(b, "\n"), nil
	}
	n := copy(b, o.unread)
	o.unread = o.unread[n:]
	return n, nil
}

func (o *objectLines) add(line record) error {
	if o.count == 0 { // each of several joined files may begin with a byte order mark
		line.text = bytes.TrimPrefix(line.text, []byte("\ufeff"))
	}

	trimmed := bytes.TrimSpace(line.text)
	switch {
	case len(trimmed) == 0:
		return nil
	case o.count == 0 && trimmed[0] == '[':
		return errJSONArray
	case o.count == 0:
		o.text = slices.Clip(line.text)
	case len(o.text)+len(line.text) > lineBytesMax:
		return fmt.Errorf("the object is longer than %d MiB", lineBytesMax>>20)
	default:
		o.text = append(append(o.text, '\n'), line.text...)
	}

	o.count++
	o.unread, o.isOpen, o.unterminated = trimmed, true, line.unterminated
	return nil
}

// compacted removes indentation, which would become part of a body that is not a string.
func (o *objectLines) compacted() record {
	var compact bytes.Buffer
	if o.count > 1 && json.Compact(&compact, o.text) == nil {
		o.text = compact.Bytes()
	}
	return o.record
}
