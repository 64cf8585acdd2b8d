package resource

import (
	"net/http"
	"net/http/httptest"
	"net/url"
	"strings"
	"testing"
)

func TestFormLoginAcceptsLongToken(t *testing.T) {
	want := strings.Repeat("x", 20_000) // providers list the user's groups in it
	r := httptest.NewRequestWithContext(t.Context(), http.MethodPost, "/api/login", strings.NewReader(url.Values{"username": {"ann"}, "password": {want}}.Encode()))
	formToBasicAuth(r)
	if user, password, _ := r.BasicAuth(); user != "ann" || password != want {
		t.Errorf("unexpected credentials: user %q with a password of %d bytes", user, len(password))
	}
}
