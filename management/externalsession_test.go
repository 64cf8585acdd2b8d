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
func newBrowserWithToken(t *testing.T) (v *browser, token string) {
	v, token = newBrowser(t), strings.Repeat("t", 2*cookieBytesMax)
	v.node.Tokens = map[string]mq.User{token: {Name: "guest", Tags: []string{"monitoring"}, Rights: allowAll{}}}
	return v, token
}

func (v *browser) wantMonitoringTag(when string, header ...string) {
	v.t.Helper()
	if w := v.request("GET", "/api/whoami", "", header...); w.Code != 200 || !strings.Contains(w.Body.String(), `"tags":["monitoring"]`) {
		v.t.Errorf("%s: %d %s, want the tag monitoring", when, w.Code, w.Body)
	}
}

func TestBearerTokenLogin(t *testing.T) {
	v, token := newBrowserWithToken(t)
	v.wantMonitoringTag("with a token", "Authorization", "Bearer "+token)
	v.wantMonitoringTag("with a lowercase scheme", "Authorization", "bearer "+token)
	if w := v.request("GET", "/api/whoami", "", "Authorization", "Bearer x"); w.Code != 401 {
		t.Errorf("wrong token: status = %d, want 401", w.Code)
	}
}

func TestExternalSessionKeepsIdentity(t *testing.T) {
	v, token := newBrowserWithToken(t)
	v.login("watch")
	if w := v.request("POST", sessionPath, `{"username":"guest","password":"`+token+`"}`); w.Code != 200 {
		t.Fatalf("login: %d %s", w.Code, w.Body)
	}
	v.wantMonitoringTag("after the login") // the internal guest is an administrator
	// A few letters of the token occur in ciphertext by chance; 32 do not.
	for _, c := range v.cookies {
		if !c.HttpOnly || len(c.Value) > 4000 || strings.Contains(c.Value, token[:32]) {
			t.Errorf("cookie %s (%d bytes) is not HttpOnly, too large, or not encrypted", c.Name, len(c.Value))
		}
	}
	v.login("guest")
	if len(v.cookies) != 1 {
		t.Errorf("another login leaves %d cookies", len(v.cookies))
	}
	v.request("POST", sessionPath, `{"username":"guest","password":"`+token+`"}`)
	v.request("DELETE", sessionPath, "")
	if len(v.cookies) != 0 {
		t.Errorf("a logout leaves %d cookies", len(v.cookies))
	}
}

func TestExternalSessionClearedOnRefusal(t *testing.T) {
	v, token := newBrowserWithToken(t)
	v.request("POST", sessionPath, `{"username":"guest","password":"`+token+`"}`)
	delete(v.node.Tokens, token)
	for name, err := range map[string]error{
		"backend unreachable":           errors.New("no answer"),
		"only another backend responds": &mq.Error{Code: mq.AccessRefused, Undecided: true},
	} {
		v.node.LoginErr = err
		v.wantStatus(503, name)
		if len(v.cookies) == 0 {
			t.Fatalf("%s: session ended without a definite refusal", name)
		}
	}
	v.node.LoginErr = nil
	v.wantStatus(401, "user removed from the backend")
	if len(v.cookies) != 0 {
		t.Errorf("%d cookies remain, want none", len(v.cookies))
	}
}
