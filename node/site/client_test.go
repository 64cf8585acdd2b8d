package site

import (
	"errors"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/bridge/dial"
	"warren/broker/standby"
	"warren/management/api"
)

// startPrimary returns a client, and the URL of a server with the given handler.
func startPrimary(t *testing.T, serve http.HandlerFunc) (*client, string) {
	server := httptest.NewServer(serve)
	t.Cleanup(server.Close)
	c := &client{dialer: &dial.Dialer{Rules: func() dial.Rules { return dial.Rules{} }}}
	return c, strings.Replace(server.URL, "//", "//copier:s3cret@", 1)
}

func TestFailedRequestSaysWhetherThePrimaryRefused(t *testing.T) {
	for status, refused := range map[int]bool{401: true, 403: true, 404: true, 307: true, 429: true, 503: false} {
		c, url := startPrimary(t, func(w http.ResponseWriter, r *http.Request) {
			if r.URL.Path != api.StandbyFeedPath {
				t.Error("the redirect was followed")
			}
			if status == http.StatusTemporaryRedirect {
				w.Header().Set("Location", "/elsewhere")
			}
			w.WriteHeader(status)
		})
		_, err := c.post(t.Context(), url, nil)
		if err == nil || errors.Is(err, standby.ErrRefused) != refused || strings.Contains(err.Error(), "s3cret") {
			t.Errorf("status %d: %v", status, err)
		}
	}
}

func TestAllowedHostsApplyToThePrimary(t *testing.T) {
	c, url := startPrimary(t, func(http.ResponseWriter, *http.Request) { t.Error("the request was sent") })
	c.dialer.Rules = func() dial.Rules { return dial.Rules{AllowedHosts: dial.Hosts{}} }
	if _, err := c.post(t.Context(), url, nil); err == nil || !strings.Contains(err.Error(), "links.allowed_hosts") {
		t.Errorf("got %v", err)
	}
}

func TestURLNeedsLoginAndEncryption(t *testing.T) {
	c, local := startPrimary(t, nil)
	for _, tt := range []struct {
		url              string
		allowHTTP, valid bool
	}{
		{local, false, true},
		{"https://u:p@east", false, true},
		{"http://u:p@east", true, true},
		{"http://u:p@east", false, false},
		{"https://east", false, false},
		{"https://u:p@east?cacertfile=/unlisted.pem", false, false},
	} {
		if err := c.checkURL(tt.url, tt.allowHTTP); (err == nil) != tt.valid {
			t.Errorf("%+v: %v", tt, err)
		}
	}
}
