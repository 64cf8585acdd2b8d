package main

import (
	"strings"
	"testing"
)

func TestRecord(t *testing.T) {
	// An event is an action, with a colon and a test unless it is that of the package.
	for name, c := range map[string]struct{ events, want string }{
		"a package that passes is one line":  {"run:A pass:A pass", "p\n"},
		"a package without tests has passed": {"skip", "p\n"},
		"a failed test is not listed":        {"run:A pass:A run:B fail:B fail", "p A\n"},
		"an unfinished test is not listed":   {"run:A pass:A run:B fail", "p A\n"},
		"a subtest is not listed":            {"run:A run:A/a pass:A/a run:A/b fail:A/b fail:A fail", ""},
		"a failure outside the tests":        {"run:A pass:A run:B skip:B fail", ""},
	} {
		t.Run(name, func(t *testing.T) {
			var out strings.Builder
			r := newRecord(&out)
			for text := range strings.FieldsSeq(c.events) {
				action, test, _ := strings.Cut(text, ":")
				r.handle(event{Action: action, Package: "p", Test: test})
			}

			if out.String() != c.want {
				t.Errorf("got %q, want %q", out.String(), c.want)
			}
		})
	}
}
