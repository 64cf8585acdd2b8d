package safetext

import (
	"encoding/json"
	"strings"
	"testing"

	"pgregory.net/rapid"
)

func TestEscape(t *testing.T) {
	for in, want := range map[string]string{
		"a\tb\nü 队列 \\ \ufffd":      "a\tb\nü 队列 \\ \ufffd",
		"\x1b[2J\r\a\x00\x7f":       `\u001b[2J\u000d\u0007\u0000\u007f`,
		"a\u009b2J\u0085":           `a\u009b2J\u0085`,
		"\u202ea\u2066\u061c\u2028": `\u202ea\u2066\u061c\u2028`,
		"\x9b2J\xe2\x80":            `\x9b2J\xe2\x80`,
	} {
		if got := string(Escape([]byte(in))); got != want {
			t.Errorf("Escape(%q) = %q, want %q", in, got, want)
		}
	}
}

func TestEscapeAndRedactKeepJSONValid(t *testing.T) {
	parts := []string{"\x1b", "\x7f", "\u009b", "\u202e", `\`, `"`, "a", " ", "amqp://", "u:", "@", "?password=", "&", "\n"}
	rapid.Check(t, func(t *rapid.T) {
		var in, out [2]string
		for i := range in {
			in[i] = strings.Join(rapid.SliceOf(rapid.SampledFrom(parts)).Draw(t, "text"), "")
		}
		b, _ := json.Marshal(in)
		if err := json.Unmarshal(Escape(b), &out); err != nil || out != in {
			t.Fatalf("%s is read as %q: %v", Escape(b), out, err)
		}
		var fields []string
		if err := json.Unmarshal([]byte(Redact(string(b))), &fields); err != nil || len(fields) != len(in) {
			t.Fatalf("%s is redacted to %s: %v", b, Redact(string(b)), err)
		}
	})
}

func TestRedact(t *testing.T) {
	for in, want := range map[string]string{
		`get https://svc:p@ss/w#rd@host/a: refused`:        `get https://svc:xxxxx@host/a: refused`,
		`{"a":"amqp://:pw@h","b":"amqp:\/\/u:p\"w@h"}`:     `{"a":"amqp://:xxxxx@h","b":"amqp:\/\/u:xxxxx@h"}`,
		`amqps://h?verify=peer&Password=pw&a=b`:            `amqps://h?verify=peer&Password=xxxxx&a=b`,
		`"https://h/k?a=b\u0026client_secret=pw" answered`: `"https://h/k?a=b\u0026client_secret=xxxxx" answered`,
		`http://host:80/a refused ann@example.com`:         `http://host:80/a refused ann@example.com`,
	} {
		if got := Redact(in); got != want {
			t.Errorf("Redact(%s) = %s, want %s", in, got, want)
		}
	}
}

func TestURL(t *testing.T) {
	for in, want := range map[string]string{
		`https://svc:p "w%/@x@host/a`: `https://svc:xxxxx@host/a`,
		`svc:p://w@host:80`:           `svc:xxxxx@host:80`,
		`http:/svc:pw@host`:           `http:xxxxx@host`,
		`http://host/?token=pw`:       `http://host/?token=xxxxx`,
		`http://ann@host:80`:          `http://ann@host:80`,
		`rabbit@host`:                 `rabbit@host`,
	} {
		if got := URL(in); got != want {
			t.Errorf("URL(%s) = %s, want %s", in, got, want)
		}
	}
}
