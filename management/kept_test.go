package management

import (
	"errors"
	"strings"
	"testing"
	"time"

	"warren/mq"
)

// granted is all rights of somebody whom the cluster does not know.
type granted struct{}

func (granted) Enter(string) error            { return nil }
func (granted) Use(_, _, _, _ string) error   { return nil }
func (granted) Route(_, _, _, _ string) error { return nil }
func (granted) Until() time.Time              { return time.Time{} }

// visitWithToken is a visitor who has a token, of a user who is called as one of the cluster's.
func visitWithToken(t *testing.T) (v *visitor, token string) {
	v, token = visit(t), strings.Repeat("t", 2*partBytesMax)
	v.node.Tokens = map[string]mq.User{token: {Name: "guest", Tags: []string{"monitoring"}, Rights: granted{}}}
	return v, token
}

func (v *visitor) mustBeMonitor(when string, header ...string) {
	v.t.Helper()
	if w := v.ask("GET", "/api/whoami", "", header...); w.Code != 200 || !strings.Contains(w.Body.String(), `"tags":["monitoring"]`) {
		v.t.Errorf("%s: %d %s, want the tag monitoring", when, w.Code, w.Body)
	}
}

func TestATokenLetsItsUserIn(t *testing.T) {
	v, token := visitWithToken(t)
	v.mustBeMonitor("with a token", "Authorization", "Bearer "+token)
	v.mustBeMonitor("with the scheme in small letters", "Authorization", "bearer "+token)
	if w := v.ask("GET", "/api/whoami", "", "Authorization", "Bearer x"); w.Code != 401 {
		t.Errorf("with a wrong one: %d", w.Code)
	}
}

func TestASessionIsOfWhoLoggedIn(t *testing.T) {
	v, token := visitWithToken(t)
	v.login("watch")
	if w := v.ask("POST", sessionPath, `{"username":"guest","password":"`+token+`"}`); w.Code != 200 {
		t.Fatalf("login: %d %s", w.Code, w.Body)
	}
	v.mustBeMonitor("after the login") // the cluster's guest is administrator
	// A few letters of the token occur in ciphertext by chance; 32 do not.
	for _, c := range v.cookies {
		if !c.HttpOnly || len(c.Value) > 4000 || strings.Contains(c.Value, token[:32]) {
			t.Errorf("a browser would show or lose the cookie %s of %d bytes", c.Name, len(c.Value))
		}
	}
	v.login("guest")
	if len(v.cookies) != 1 {
		t.Errorf("another login leaves %d cookies", len(v.cookies))
	}
	v.ask("POST", sessionPath, `{"username":"guest","password":"`+token+`"}`)
	if v.ask("DELETE", sessionPath, ""); len(v.cookies) != 0 {
		t.Errorf("a logout leaves %d cookies", len(v.cookies))
	}
}

func TestABrowserForgetsWhatIsRefused(t *testing.T) {
	v, token := visitWithToken(t)
	v.ask("POST", sessionPath, `{"username":"guest","password":"`+token+`"}`)
	delete(v.node.Tokens, token)
	for what, err := range map[string]error{
		"the backend does not answer": errors.New("no answer"),
		"only the other one answers":  &mq.Error{Code: mq.AccessRefused, Undecided: true},
	} {
		v.node.LoginErr = err
		if v.mustSee(503, what); len(v.cookies) == 0 {
			t.Fatalf("%s: the session ends though nobody has refused it who knows the user", what)
		}
	}
	v.node.LoginErr = nil
	if v.mustSee(401, "the backend knows the user no more"); len(v.cookies) != 0 {
		t.Errorf("%d cookies would be refused again", len(v.cookies))
	}
}
