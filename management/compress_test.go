package management

import (
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

func TestOnlyLargeTextIsCompressed(t *testing.T) {
	for _, c := range []struct {
		contentType, accepted string
		bytes                 int
		enabled               bool
		want                  string
	}{
		{"application/json", "zstd, gzip", 2000, true, "gzip"},
		{"text/plain; version=0.0.4; charset=utf-8", "gzip", 2000, true, "gzip"},
		{"application/json", "gzip", 100, true, ""},
		{"application/json", "gzip;q=0", 2000, true, ""},
		{"application/json", "gzip", 2000, false, ""},
		{"application/octet-stream", "gzip", 2000, true, ""},
	} {
		h := http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			w.Header().Set("Content-Type", c.contentType)
			_, _ = io.WriteString(w, strings.Repeat("x", c.bytes))
		})
		request, response := httptest.NewRequest("GET", "/", nil), httptest.NewRecorder()
		request.Header.Set("Accept-Encoding", c.accepted)

		withCompression(h, c.enabled).ServeHTTP(response, request)
		if got := response.Header().Get("Content-Encoding"); got != c.want {
			t.Errorf("%+v: the encoding is %q", c, got)
		}
	}
}
