package management

import (
	"errors"
	"strings"
	"testing"
	"time"

	"warren/mq"
)

// allowAll grants an external user every right.
type allowAll struct{}

func (allowAll) Enter(string) error            { return nil }
func (allowAll) Use(_, _, _, _ string) error   { return nil }
func (allowAll) Route(_, _, _, _ string) error { return nil }
func (allowAll) Until() time.Time              { return time.Time{} }

// newBrowserWithToken returns a browser and a token whose user has the same name as an internal user.
func newBrowserWithToken(t *testing.T) (b *browser, token string) {
	b, token = newBrowser(t), strings.Repeat("t", 2*cookieBytesMax)
	b.node.Tokens = map[string]mq.User{token: {Name: "guest", Tags: []string{"monitoring"}, Rights: allowAll{}}}
	return b, token
}

func (b *browser) wantMonitoringTag(when string, header ...string) {
	b.t.Helper()
	if w := b.request("GET", "/api/whoami", "", header...); w.Code != 200 || !strings.Contains(w.Body.String(), `"tags":["monitoring"]`) {
		b.t.Errorf("%s: %d %s, want the tag monitoring", when, w.Code, w.Body)
	}
}

func TestBearerTokenLogin(t *testing.T) {
	b, token := newBrowserWithToken(t)
	b.wantMonitoringTag("with a token", "Authorization", "Bearer "+token)
	b.wantMonitoringTag("with a lowercase scheme", "Authorization", "bearer "+token)
	if w := b.request("GET", "/api/whoami", "", "Authorization", "Bearer x"); w.Code != 401 {
		t.Errorf("wrong token: status = %d, want 401", w.Code)
	}
}

func TestExternalSessionKeepsIdentity(t *testing.T) {
	b, token := newBrowserWithToken(t)
	b.login("watch")
	if w := b.request("POST", sessionPath, `{"username":"guest","password":"`+token+`"}`); w.Code != 200 {
		t.Fatalf("login: %d %s", w.Code, w.Body)
	}
	b.wantMonitoringTag("after the login") // the internal guest is an administrator
	// A few letters of the token occur in ciphertext by chance; 32 do not.
	for _, c := range b.cookies {
		if !c.HttpOnly || len(c.Value) > 4000 || strings.Contains(c.Value, token[:32]) {
			t.Errorf("cookie %s (%d bytes) is not HttpOnly, too large, or not encrypted", c.Name, len(c.Value))
		}
	}
	b.login("guest")
	if len(b.cookies) != 1 {
		t.Errorf("another login leaves %d cookies", len(b.cookies))
	}
	b.request("POST", sessionPath, `{"username":"guest","password":"`+token+`"}`)
	b.request("DELETE", sessionPath, "")
	if len(b.cookies) != 0 {
		t.Errorf("a logout leaves %d cookies", len(b.cookies))
	}
}

func TestExternalSessionClearedOnRefusal(t *testing.T) {
	b, token := newBrowserWithToken(t)
	b.request("POST", sessionPath, `{"username":"guest","password":"`+token+`"}`)
	delete(b.node.Tokens, token)
	for name, err := range map[string]error{
		"backend unreachable":           errors.New("no answer"),
		"only another backend responds": &mq.Error{Code: mq.AccessRefused, Undecided: true},
	} {
		b.node.LoginErr = err
		b.wantStatus(503, name)
		if len(b.cookies) == 0 {
			t.Fatalf("%s: session ended without a definite refusal", name)
		}
	}
	b.node.LoginErr = nil
	b.wantStatus(401, "user removed from the backend")
	if len(b.cookies) != 0 {
		t.Errorf("%d cookies remain, want none", len(b.cookies))
	}
}
