// Package lines is the text format of all schedules: a head and then the steps, each as one line of JSON.
package lines

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
)

// Marshal returns the text of a schedule. The head and the steps must be plain data.
func Marshal[Step any](head any, steps []Step) []byte {
	var b bytes.Buffer
	e := json.NewEncoder(&b)
	e.SetEscapeHTML(false)
	_ = e.Encode(head)
	for i := range steps {
		_ = e.Encode(&steps[i])
	}
	return b.Bytes()
}

// Parse fills head, and returns the steps if check accepts each. Lines that begin with # are comments.
func Parse[Step any](text []byte, head any, check func(*Step) error) (steps []Step, err error) {
	var data []byte
	for line := range bytes.Lines(text) {
		if !bytes.HasPrefix(line, []byte("#")) {
			data = append(data, line...)
		}
	}
	d := json.NewDecoder(bytes.NewReader(data))
	d.DisallowUnknownFields()
	if err := d.Decode(head); err != nil {
		return nil, fmt.Errorf("first line of the schedule: %w", err)
	}
	for {
		var step Step
		if err = d.Decode(&step); err == io.EOF {
			return steps, nil
		} else if err == nil {
			err = check(&step)
		}
		if err != nil {
			return nil, fmt.Errorf("step %d: %w", len(steps)+1, err)
		}
		steps = append(steps, step)
	}
}
