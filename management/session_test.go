package management

import (
	"log/slog"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/internal/simtime"
	"warren/management/api"
	"warren/management/definitions"
	"warren/management/managementtest"
	"warren/mq"
)

// browser is an HTTP client that keeps cookies.
type browser struct {
	t          *testing.T
	node       *managementtest.Node
	clientAddr string
	cookies    map[string]*http.Cookie
}

// newBrowser returns a browser without cookies, for a node with the users guest and watch.
func newBrowser(t *testing.T) *browser {
	n := managementtest.SampleNode()
	n.Bootstrap()
	for _, name := range []string{"guest", "watch"} {
		n.Apply(meta.UserPut{Name: name, PasswordHash: n.PasswordConfig.Hash(name).Hash, Tags: n.Tags[name]})
	}
	return &browser{t: t, node: n, clientAddr: localAddr, cookies: map[string]*http.Cookie{}}
}

func (b *browser) request(method, path, body string, header ...string) *httptest.ResponseRecorder {
	b.t.Helper()
	r := httptest.NewRequestWithContext(b.t.Context(), method, path, strings.NewReader(body))
	r.RemoteAddr = b.clientAddr
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	for _, c := range b.cookies {
		r.AddCookie(c)
	}
	w := httptest.NewRecorder()
	NewServer(newSource(b.node), "0.1.0", slog.New(slog.DiscardHandler)).handler.ServeHTTP(w, r)
	for _, c := range w.Result().Cookies() {
		if c.MaxAge < 0 {
			delete(b.cookies, c.Name)
		} else {
			b.cookies[c.Name] = c
		}
	}
	return w
}

func (b *browser) login(name string) {
	b.t.Helper()
	if w := b.request("POST", sessionPath, `{"username":"`+name+`","password":"`+name+`"}`); w.Code != 200 || len(b.cookies) != 1 {
		b.t.Fatalf("login of %s = %d %s with %d cookies, want 200 and one", name, w.Code, w.Body, len(b.cookies))
	}
}

func (b *browser) wantStatus(code int, when string) {
	b.t.Helper()
	if w := b.request("GET", "/api/whoami", ""); w.Code != code {
		b.t.Errorf("%s: %d %s, want %d", when, w.Code, w.Body, code)
	}
}

func TestSessionValidUntilLogout(t *testing.T) {
	b := newBrowser(t)
	b.wantStatus(401, "before the login")
	b.login("guest")
	for _, c := range b.cookies {
		if !c.HttpOnly || c.SameSite != http.SameSiteStrictMode || c.Path != "/" {
			t.Errorf("the cookie is %+v: scripts or other sites could use it", c)
		}
	}
	b.wantStatus(200, "after the login") // each request goes to a new Server, which has no session state
	if w := b.request("DELETE", sessionPath, ""); w.Code != 204 {
		t.Errorf("logout = %d", w.Code)
	}
	b.wantStatus(401, "after the logout")
}

func TestSessionInvalidation(t *testing.T) {
	for name, change := range map[string]func(*browser){
		"password reset": func(b *browser) {
			b.node.Apply(meta.UserPassword{Name: "guest", PasswordHash: b.node.PasswordConfig.Hash("guest").Hash})
		},
		"tags removed":    func(b *browser) { b.node.Apply(meta.UserTags{Name: "guest"}) },
		"user deleted":    func(b *browser) { b.node.Apply(meta.UserDelete{Name: "guest"}) },
		"remote address":  func(b *browser) { b.clientAddr = remoteAddr },
		"new session key": func(b *browser) { b.node.Apply(meta.SettingPut{Name: meta.SessionKey, Value: "x"}) },
		"expiry tampered with": func(b *browser) {
			for _, c := range b.cookies {
				c.Value = c.Value[:4] + "_" + c.Value[5:]
			}
		},
	} {
		b := newBrowser(t)
		b.login("guest")
		b.wantStatus(200, "with the initial session")
		change(b)
		b.wantStatus(401, name)
	}
}

func TestSessionEndsWithOldPassword(t *testing.T) {
	b := newBrowser(t)
	b.login("guest")
	b.node.Apply(meta.PasswordRotate{Name: "guest", PasswordHash: b.node.PasswordConfig.Hash("next").Hash})
	b.wantStatus(200, "old password still valid")
	b.node.Apply(meta.OldPasswordPut{OldPassword: meta.OldPassword{User: "guest"}})
	b.wantStatus(401, "old password revoked")
}

func TestSessionBoundToBackend(t *testing.T) {
	b := newBrowser(t)
	b.login("guest")
	b.node.ExternalAuth = true
	b.wantStatus(401, "internal backend disabled")
	for _, password := range []string{"guest", "another"} {
		b := newBrowser(t)
		b.node.ExternalAuth = password == "guest"
		b.node.Tokens = map[string]mq.User{password: {Name: "guest", Tags: []string{"administrator"}}}
		if w := b.request("POST", sessionPath, `{"username":"guest","password":"`+password+`"}`); w.Code != 200 {
			t.Fatalf("login: %d %s", w.Code, w.Body)
		}
		b.wantStatus(200, "external backend accepts the password "+password)
		b.node.Tokens, b.node.Tags = nil, nil
		b.wantStatus(401, "external backend rejects the password")
	}
}

func TestSessionExtendedByUse(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := newBrowser(t)
		b.login("watch")
		for range 4 {
			time.Sleep(sessionIdleTimeout - time.Minute)
			b.wantStatus(200, "before the idle timeout")
		}
		time.Sleep(sessionIdleTimeout)
		b.wantStatus(401, "after the idle timeout")
	})
}

func TestWebUIGetsNoBasicChallenge(t *testing.T) {
	b := newBrowser(t)
	for _, tt := range []struct {
		method, path, body string
	}{{"GET", "/api/whoami", ""}, {"POST", sessionPath, `{"username":"guest","password":"wrong"}`}} {
		if w := b.request(tt.method, tt.path, tt.body, api.PageHeader, "1"); w.Code != 401 || w.Header().Get("WWW-Authenticate") != "" {
			t.Errorf("%s: %d with the challenge %q, want 401 without one", tt.path, w.Code, w.Header().Get("WWW-Authenticate"))
		}
	}
	if w := b.request("GET", "/api/whoami", ""); w.Header().Get("WWW-Authenticate") != `Basic realm="RabbitMQ Management"` {
		t.Errorf("API client got the challenge %q, want RabbitMQ's", w.Header().Get("WWW-Authenticate"))
	}
}

func TestCrossOriginWriteWithSessionRejected(t *testing.T) {
	for _, tt := range []struct {
		header, value string
		code          int
	}{
		{"Origin", "http://example.com", 204}, // the host of the request
		{"Origin", "http://example.com:8080", 403},
		{"Origin", "https://evil.example", 403},
		{"Sec-Fetch-Site", "same-origin", 204},
		{"Sec-Fetch-Site", "same-site", 403},
		{"Sec-Fetch-Site", "cross-site", 403},
	} {
		b := newBrowser(t)
		b.login("guest")
		if w := b.request("PUT", "/api/vhosts/x", "{}", tt.header, tt.value); w.Code != tt.code && (tt.code != 204 || w.Code != 201) {
			t.Errorf("%s %s: %d, want %d", tt.header, tt.value, w.Code, tt.code)
		}
		if created := b.node.View().VHost("x") != nil; created != (tt.code == 204) {
			t.Errorf("%s %s: vhost created = %v", tt.header, tt.value, created)
		}
	}
}

func TestSessionKeyNotExposed(t *testing.T) {
	b := newBrowser(t)
	b.login("guest")
	key, ok := b.node.View().Setting(meta.SessionKey)
	if !ok || len(key) < 32 {
		t.Fatalf("session key = %q, want at least 32 bytes", key)
	}
	for _, path := range []string{"/api/definitions", "/api/global-parameters", "/api/parameters", "/api/global-parameters/" + meta.SessionKey, "/api/overview", "/api/vhost-limits"} {
		if body := b.request("GET", path, "").Body.String(); strings.Contains(body, key) {
			t.Errorf("%s shows the key", path)
		}
	}
	for _, s := range definitions.Export(b.node.View()).GlobalParameters {
		t.Errorf("exported definitions contain %+v, want no global parameters", s)
	}
}

func TestRemoteSessionEndsForLoopbackUser(t *testing.T) {
	b := newBrowser(t)
	b.clientAddr = remoteAddr
	b.login("watch")
	b.wantStatus(200, "before the user is restricted to loopback")
	b.node.LoopbackUserNames = []string{"watch"}
	b.wantStatus(401, "after the user is restricted to loopback")
}

// The startup import may change the password, so neither the password nor its session is accepted until the
// import has finished.
func TestInternalLoginUnavailableDuringImport(t *testing.T) {
	b := newBrowser(t)
	b.login("guest")
	b.node.ImportPending = true
	b.wantStatus(503, "with a session")
	if w := b.request("GET", "/api/whoami", "", "Authorization", "Basic Z3Vlc3Q6Z3Vlc3Q="); w.Code != 503 {
		t.Errorf("with a password: %d %s, want 503", w.Code, w.Body)
	}
}
