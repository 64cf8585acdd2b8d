package uri

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"
	"time"
)

func TestParse(t *testing.T) {
	for _, c := range []struct{ text, wantString, address, vhost string }{
		{"amqp://", "amqp://", "", "/"},
		{"amqp:///shop", "amqp:///shop", "", "shop"},
		{"amqp://u:p@", "amqp://", "", "/"},
		{"amqp://u:p%40@h/%2f", "amqp://h/%2f", "h:5672", "/"},
		{"amqp://h/", "amqp://h", "h:5672", "/"},
		{"amqp://:7", "amqp://localhost:7", "localhost:7", "/"},
		{"amqps://[::1]/a%20b?verify=verify_none", "amqps://[::1]/a%20b", "[::1]:5671", "a b"},
	} {
		u, err := Parse(c.text)
		if err != nil || u.String() != c.wantString || u.VHost() != c.vhost || u.IsLocal() != (c.address == "") || !u.IsLocal() && u.Address() != c.address {
			t.Errorf("%s: got %s, address %s, vhost %s, error %v", c.text, u, u.Address(), u.VHost(), err)
		}
	}
}

func TestOptions(t *testing.T) {
	u, err := Parse("amqps://u:p%2F@h?heartbeat=5&connection_timeout=250&auth_mechanism=external&auth_mechanism=plain&cacertfile=/a.pem")
	if err != nil {
		t.Fatal(err)
	}
	o := u.Options()
	if o.User != "u" || o.Password != "p/" || o.Heartbeat != 5*time.Second || o.ConnectTimeout != 250*time.Millisecond ||
		fmt.Sprint(o.Mechanisms) != "[EXTERNAL PLAIN]" || o.TLS.CAFile != "/a.pem" {
		t.Errorf("got %+v", o)
	}
}

func TestParseErrorsOmitPassword(t *testing.T) {
	for text, want := range map[string]string{
		"http://u:s3cret@h":                 "must begin with",
		"amqp://u:s3cret/x@h":               "percent-encode",
		"amqp://u:1/s3cret@h":               "percent-encode",
		"amqp://u:1?s3cret@h":               "percent-encode",
		"amqp://u:s3cret#@h":                "percent-encode",
		"amqp://u:s3cret%zz@h":              "percent-encode",
		"amqp://u:s3cret@h:70000":           "port",
		"amqp://u:s3cret@h//":               "%2F",
		"amqp://u:s3cret@h?hartbeat=1":      `"hartbeat"`,
		"amqp://u:s3cret@h?heartbeat=x":     "heartbeat must be",
		"amqp://h?password=s3cret":          "amqps://",
		"amqp://u:s3cret@h?credentials=old": "no user or password",
		"amqp://u@":                         "both a user and a password",
	} {
		if _, err := Parse(text); err == nil || !strings.Contains(err.Error(), want) || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestFormattingOmitsPassword(t *testing.T) {
	all, err := ParseList([]any{"amqps://u:s3cret@h?password=s3cret"})
	if err != nil {
		t.Fatal(err)
	}
	wrapper := struct{ u URI }{all[0]}
	encoded, _ := json.Marshal(all)
	if text := fmt.Sprintf("%v %+v %#v %+v %#v %s", all, all, all, wrapper, wrapper, encoded); strings.Contains(text, "s3cret") {
		t.Error(text)
	}
}
