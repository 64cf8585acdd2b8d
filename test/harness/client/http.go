// Package client provides the HTTP and AMQP clients of tests. It imports no other package of Warren, so any
// test can use it.
package client

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net/http"
	"testing"
)

// API sends requests to an HTTP server.
type API struct {
	URL            string // the prefix of each path
	User, Password string // for basic authentication, unless User is empty
	// Web sends the requests. If it is nil, each request uses a new connection, so none outlives its server.
	Web *http.Client
	// Prepare, if set, modifies each request before it is sent.
	Prepare func(*http.Request)
}

// Guest returns an API that logs in as the default user.
func Guest(url string) API { return API{URL: url, User: "guest", Password: "guest"} }

// WithClient returns a copy of a that sends its requests with client.
func (a API) WithClient(client *http.Client) API {
	a.Web = client
	return a
}

// Response is a response whose body has been read and closed.
type Response struct {
	*http.Response
	Body []byte
}

// Try sends a request. A string is sent as the body without a content type, nil as no body, and any other value
// as JSON.
func (a API) Try(ctx context.Context, method, path string, body any) (r Response, err error) {
	text, isString := body.(string)
	encoded, header := []byte(text), http.Header{}
	if !isString && body != nil {
		if encoded, err = json.Marshal(body); err != nil {
			return r, err
		}
		header.Set("Content-Type", "application/json")
	}
	request, err := http.NewRequestWithContext(ctx, method, a.URL+path, bytes.NewReader(encoded))
	if err != nil {
		return r, err
	}
	request.Header = header
	if a.User != "" {
		request.SetBasicAuth(a.User, a.Password)
	}
	if a.Prepare != nil {
		a.Prepare(request)
	}
	if a.Web == nil {
		a.Web = &http.Client{Transport: &http.Transport{DisableKeepAlives: true}}
	}
	if r.Response, err = a.Web.Do(request); err != nil {
		return r, err
	}
	defer r.Response.Body.Close()
	r.Body, err = io.ReadAll(r.Response.Body)
	return r, err
}

// Do sends a request like Try, and fails the test if there is no response. It also works in a cleanup
// function.
func (a API) Do(t testing.TB, method, path string, body any) Response {
	t.Helper()
	r, err := a.Try(context.Background(), method, path, body)
	if err != nil {
		t.Fatalf("%s %s as %q: %v", method, path, a.User, err)
	}
	return r
}

// Must sends a request, fails the test unless the status is 2xx, and returns the body.
func (a API) Must(t testing.TB, method, path string, body any) []byte {
	t.Helper()
	r := a.Do(t, method, path, body)
	if r.StatusCode/100 != 2 {
		t.Fatalf("%s %s: %s: %s", method, path, r.Status, r.Body)
	}
	return r.Body
}

// Want sends a request, fails the test unless the response has the given status, and returns the body.
func (a API) Want(t testing.TB, status int, method, path string, body any) []byte {
	t.Helper()
	r := a.Do(t, method, path, body)
	if r.StatusCode != status {
		t.Fatalf("%s %s %v: %s: %s, want status %d", method, path, body, r.Status, r.Body, status)
	}
	return r.Body
}

// Decode sends a request, fails the test unless the response has the given status, and decodes its JSON body
// into out.
func (a API) Decode(t testing.TB, status int, method, path string, body, out any) {
	t.Helper()
	text := a.Want(t, status, method, path, body)
	if err := json.Unmarshal(text, out); err != nil {
		t.Fatalf("%s %s: %v in %.1000s", method, path, err, text)
	}
}
