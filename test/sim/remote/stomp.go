package remote

import (
	"bufio"
	"errors"
	"io"
	"strconv"
	"strings"
)

// STOMPFrame is a received frame. Its headers are not unescaped, because the client only compares plain
// values and sends the others back unchanged.
type STOMPFrame struct {
	Command string
	Headers map[string]string
	Body    []byte
}

// ErrNoNUL is returned if a frame's body is not followed by a NUL byte. It is the only error of ReadSTOMP
// that indicates a protocol violation.
var ErrNoNUL = errors.New("a frame does not end where its content-length declares")

// ReadSTOMP reads one frame. A frame with a body must have a content-length header.
func ReadSTOMP(r *bufio.Reader) (f STOMPFrame, err error) {
	f.Headers = map[string]string{}
	for {
		line, err := r.ReadString('\n')
		if err != nil {
			return f, err
		}
		line = strings.TrimSuffix(line, "\n")
		if f.Command == "" {
			f.Command = line
		} else if line == "" {
			break
		} else if name, value, _ := strings.Cut(line, ":"); f.Headers[name] == "" {
			f.Headers[name] = value
		}
	}
	size, _ := strconv.Atoi(f.Headers["content-length"])
	rest := make([]byte, size+1)
	if _, err = io.ReadFull(r, rest); err == nil && rest[size] != 0 {
		err = ErrNoNUL
	}
	f.Body = rest[:size]
	return f, err
}

// AppendSTOMP appends a frame. Each header is "name:value", or empty to be omitted.
func AppendSTOMP(frames []byte, command string, body []byte, headers ...string) []byte {
	frames = append(frames, command+"\n"...)
	for _, h := range headers {
		if h != "" {
			frames = append(frames, h+"\n"...)
		}
	}
	return append(append(append(frames, '\n'), body...), 0)
}
