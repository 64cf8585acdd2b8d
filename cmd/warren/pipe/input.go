package pipe

import (
	"bufio"
	"bytes"
	"errors"
	"fmt"
	"io"
	"iter"
)

const (
	// bodyBytesMax is the highest max_message_size of Warren and RabbitMQ.
	bodyBytesMax = 512 << 20
	// lineBytesMax has room for such a body in base64.
	lineBytesMax = 768 << 20
	readBytes    = 64 << 10
)

// record is the input of one message.
type record struct {
	line         int64 // its first line; 0 if the input is not read by lines
	text         []byte
	unterminated bool // only the end of the input ended it, so an interrupted writer may have left it incomplete
}

// wholeInput yields all of the input as one record.
func wholeInput(in io.Reader) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		text, err := io.ReadAll(io.LimitReader(in, bodyBytesMax+1))
		yield(record{text: text, unterminated: true}, err)
	}
}

// inputLines yields the lines without their endings and without a byte order mark. It stops after an error.
//
// A CR ends a line only in an input without any LF. Elsewhere it is data, as between the segments of an HL7 message.
func inputLines(in io.Reader) iter.Seq2[record, error] {
	return func(yield func(record, error) bool) {
		r := bufio.NewReaderSize(in, readBytes)
		for line := int64(1); ; line++ {
			text, err := readLine(r)
			if line == 1 {
				if text = bytes.TrimPrefix(text, []byte("\ufeff")); isUTF16(text) {
					err = errors.New("the input is UTF-16: convert it to UTF-8")
				}
			}
			switch {
			case err == io.EOF && len(text) == 0:
			case err == io.EOF && line == 1:
				yieldCRLines(text, yield)
			case err == io.EOF:
				yield(record{line, text, true}, nil)
			case err != nil:
				yield(record{line: line}, err)
			case yield(record{line: line, text: bytes.TrimSuffix(text[:len(text)-1], []byte("\r"))}, nil):
				continue
			}
			return
		}
	}
}

// yieldCRLines yields the lines of a whole input whose lines end with CR.
func yieldCRLines(input []byte, yield func(record, error) bool) {
	for line := int64(1); len(input) > 0; line++ {
		text, rest, terminated := bytes.Cut(input, []byte("\r"))
		if !yield(record{line, text, !terminated}, nil) {
			return
		}
		input = rest
	}
}

func isUTF16(start []byte) bool {
	return bytes.HasPrefix(start, []byte("\xff\xfe")) || bytes.HasPrefix(start, []byte("\xfe\xff"))
}

// readLine is like ReadBytes, but limits the length.
func readLine(r *bufio.Reader) ([]byte, error) {
	var parts [][]byte
	for len(parts) < lineBytesMax/readBytes {
		part, err := r.ReadSlice('\n')
		if err != bufio.ErrBufferFull {
			return bytes.Join(append(parts, part), nil), err
		}
		parts = append(parts, bytes.Clone(part))
	}
	return nil, fmt.Errorf("the line is longer than %d MiB", lineBytesMax>>20)
}
