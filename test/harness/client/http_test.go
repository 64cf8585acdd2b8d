package client

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"testing"
)

func TestRequestCarriesLoginAndBody(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, _, _ := r.BasicAuth()
		body, _ := io.ReadAll(r.Body)
		fmt.Fprintf(w, "%s|%s|%s", user, r.Header.Get("Content-Type"), body)
	}))
	defer server.Close()
	for _, tt := range []struct {
		api  API
		body any
		want string
	}{
		{API{URL: server.URL}, nil, "||"},
		{Guest(server.URL), "{", "guest||{"},
		{Guest(server.URL).WithClient(server.Client()), []int{1}, "guest|application/json|[1]"},
	} {
		if got := string(tt.api.Must(t, http.MethodPut, "/", tt.body)); got != tt.want {
			t.Errorf("body %v: server received %q, want %q", tt.body, got, tt.want)
		}
	}
}
