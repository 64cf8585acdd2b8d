// Package typed reads numbers, sizes, durations and Booleans as people type them. It is the only parser behind flags,
// configuration keys, policies and the fields of requests. Package timetext reads points in time.
//
// A text with two meanings is refused with an AmbiguousError. Every error begins with the quoted text.
package typed

import (
	"errors"
	"fmt"
	"strings"
)

// textBytesMax bounds the work for one text.
const textBytesMax = 200

// AmbiguousError reports a text that people mean in two ways.
type AmbiguousError struct {
	text     string
	readings [2]string // spelled so that each has one meaning
}

// Error gives both readings.
func (e *AmbiguousError) Error() string {
	return fmt.Sprintf("%q can mean %s or %s: write one of these", e.text, e.readings[0], e.readings[1])
}

// IsAmbiguous reports whether err is an AmbiguousError.
func IsAmbiguous(err error) bool {
	_, isAmbiguous := errors.AsType[*AmbiguousError](err)
	return isAmbiguous
}

// ambiguity returns the error for a text of which a part has two readings.
func ambiguity(text, part, first, second string) error {
	return &AmbiguousError{text, [2]string{strings.Replace(text, part, first, 1), strings.Replace(text, part, second, 1)}}
}

// errMalformed stands for the error of the kind of value that was asked for; see explain.
var errMalformed = errors.New("malformed")

// explain says what a malformed text must be. Any other error stays as it is.
func explain(err error, text, kind string) error {
	if err == errMalformed {
		return fmt.Errorf("%.64q must be %s", text, kind)
	}
	return err
}

// squeeze leaves one plain space between words, and none around them.
func squeeze(text string) string { return strings.Join(strings.Fields(text), " ") }

// Bool reads true, yes, on or 1, and their opposites, in any case.
func Bool(text string) (bool, error) {
	switch strings.ToLower(strings.TrimSpace(text)) {
	case "true", "t", "yes", "y", "on", "1":
		return true, nil
	case "false", "f", "no", "n", "off", "0":
		return false, nil
	}
	return false, explain(errMalformed, text, "true or false")
}
