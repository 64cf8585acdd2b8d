package management

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"warren/management/api"
	"warren/management/managementtest"
)

const (
	appOrigin  = "https://app.example.com"
	guestLogin = `{"username":"guest","password":"guest"}`
)

func portAllowingOrigins(origins ...string) api.HTTPPort { return api.HTTPPort{Origins: origins} }

func TestCORSPreflight(t *testing.T) {
	n := managementtest.SampleNode()
	n.HTTPRestrictions.HideAllow = true
	w := requestViaPort(t, n, portAllowingOrigins(appOrigin), "OPTIONS", "/api/queues/%2F/q", "", "Authorization", "", "Origin", appOrigin, "Access-Control-Request-Headers", "authorization, Warren-Page,x-reason")
	for name, want := range map[string]string{
		"Allow-Origin": appOrigin, "Allow-Credentials": "true", "Allow-Methods": "HEAD, GET, PUT, DELETE, OPTIONS", "Allow-Headers": "authorization,x-reason", "Max-Age": "1800",
	} {
		if got := w.Header().Get("Access-Control-" + name); w.Code != 200 || got != want {
			t.Errorf("status %d, %s: %q, want %q", w.Code, name, got, want)
		}
	}
}

func TestCORSPolicy(t *testing.T) {
	for _, tt := range []struct {
		allowedOrigin, method, path, contentType string
		refused, readable, withCredentials       bool
	}{
		{appOrigin, "GET", "/api/whoami", "", false, true, true},
		{appOrigin, "POST", "/api/definitions", "text/plain", false, true, true},
		{appOrigin + ":8443", "GET", "/api/whoami", "", false, false, false},
		{appOrigin + ":8443", "PUT", "/api/vhosts/v", "", true, false, false},
		{"*", "PUT", "/api/vhosts/v", "", false, true, false},
		{"*", "POST", "/api/definitions", "application/json", false, true, false},
		{"*", "POST", "/api/definitions", "text/plain", true, false, false},
		{appOrigin, "POST", sessionPath, "application/json", true, false, false},
		{appOrigin, "GET", statusPath, "", false, false, false},
		{appOrigin, "GET", "/metrics", "", false, false, false},
	} {
		w := requestViaPort(t, managementtest.SampleNode(), portAllowingOrigins(tt.allowedOrigin), tt.method, tt.path, "", "Origin", appOrigin, "Content-Type", tt.contentType)
		readable, withCredentials := w.Header().Get("Access-Control-Allow-Origin") == appOrigin, w.Header().Get("Access-Control-Allow-Credentials") != ""
		if (w.Code == 403) != tt.refused || readable != tt.readable || withCredentials != tt.withCredentials {
			t.Errorf("%+v: status %d, readable: %v, with credentials: %v", tt, w.Code, readable, withCredentials)
		}
	}
}

func TestSessionIgnoredCrossOrigin(t *testing.T) {
	n := managementtest.SampleNode()
	cookies := requestViaPort(t, n, api.HTTPPort{}, "POST", sessionPath, guestLogin, pathHeader, "/mq/ api/warren/session").Result().Cookies()
	if len(cookies) != 1 || cookies[0].Path != "/mq/" {
		t.Fatalf("got the cookies %v, want one for /mq/", cookies)
	}
	for site, want := range map[string]int{"same-origin": 200, "same-site": 401, "": 401} {
		w := requestViaPort(t, n, portAllowingOrigins(appOrigin, "*"), "GET", "/api/whoami", "", "Authorization", "", "Origin", appOrigin, "Sec-Fetch-Site", site, "Cookie", cookies[0].Name+"="+cookies[0].Value)
		if w.Code != want {
			t.Errorf("from the site %q: %d, want %d", site, w.Code, want)
		}
	}
}

func TestLoginBehindHostRewritingProxy(t *testing.T) {
	for _, tt := range []struct {
		page, site string
		code       int
	}{{"http:", "", 200}, {"", "", 403}, {"http:", "same-site", 403}} {
		var log strings.Builder
		r := httptest.NewRequestWithContext(t.Context(), "POST", "http://127.0.0.1:15672"+sessionPath, strings.NewReader(guestLogin))
		r.RemoteAddr, r.Header = localAddr, http.Header{"Origin": {"http://mq.example.com"}, api.PageHeader: {tt.page}, "Sec-Fetch-Site": {tt.site}}
		w := httptest.NewRecorder()
		n := managementtest.SampleNode()
		n.LoopbackUserNames = []string{"guest"}
		NewServer(newSource(n), "0.1.0", slog.New(slog.NewTextHandler(&log, nil))).handler.ServeHTTP(w, r)
		if warned := strings.Contains(log.String(), "management.public.listen"); w.Code != tt.code || warned != (tt.code == 200) {
			t.Errorf("%+v: status %d, log %q", tt, w.Code, &log)
		}
	}
}
