package uri

import (
	"strings"
	"testing"
)

func TestParseHTTP(t *testing.T) {
	for text, want := range map[string]struct {
		base, address, password, caFile string
		confidential                    bool
	}{
		"https://u:p%40%2F@east:15671/?cacertfile=ca.pem": {"https://east:15671", "east:15671", "p@/", "ca.pem", true},
		"https://u:p@east/mq/api/":                        {"https://east/mq", "east:443", "p", "", true},
		"http://u:p@[::1]:15672":                          {"http://[::1]:15672", "[::1]:15672", "p", "", true},
		"http://u:p@localhost.example":                    {"http://localhost.example", "localhost.example:80", "p", "", false},
	} {
		h, err := ParseHTTP(text)
		got, o := want, h.Endpoint.Options()
		got.base, got.address, got.confidential = h.Base, h.Endpoint.Address(), h.CheckConfidential() == nil
		got.password, got.caFile = o.Password, o.TLS.CAFile
		if err != nil || got != want {
			t.Errorf("ParseHTTP(%q) = %+v, %v; want %+v", text, got, err, want)
		}
	}
}

func TestInvalidHTTPURLIsRefusedWithoutItsPassword(t *testing.T) {
	for _, text := range []string{
		"u:s3cret@east", "amqps://u:s3cret@east", "https://u:s3cret@", "https://u:s3cret%@east", "https://u:s3cret@east:0",
		"https://u:1/s3cret@east", "https://u:1?s3cret@east", "https://u:1#s3cret@east",
		"https://u:p@east?s3cret", "https://u:s3cret@east?heartbeat=1", "http://u:s3cret@east?verify=verify_peer",
	} {
		if _, err := ParseHTTP(text); err == nil || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("ParseHTTP(%q): %v", text, err)
		}
	}
}
