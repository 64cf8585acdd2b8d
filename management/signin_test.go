package management

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

// fakeProvider issues and renews tokens that expire after an hour.
type fakeProvider struct {
	tokens       map[string]mq.User
	currentToken string
	renewals     int
	failRenewals bool
}

// expiringRights grants all rights until a given time.
type expiringRights struct {
	allowAll
	expiresAt time.Time
}

func (u expiringRights) Until() time.Time { return u.expiresAt }

func (p *fakeProvider) issue(token string) {
	clear(p.tokens)
	p.currentToken, p.tokens[token] = token, mq.User{Name: "ann", Tags: []string{"monitoring"}, Rights: expiringRights{expiresAt: time.Now().Add(time.Hour)}}
}

func (p *fakeProvider) Passwords() bool { return false }

func (p *fakeProvider) Begin(_ context.Context, back, state, _ string) (string, error) {
	return "https://id.example.com/?state=" + state, nil
}

func (p *fakeProvider) Finish(_ context.Context, _, code, _ string) (token, renewal string, err error) {
	p.issue(code)
	return p.currentToken, "renew " + p.currentToken, nil
}

func (p *fakeProvider) Renew(_ context.Context, renewal string) (token, next string, err error) {
	if p.renewals++; p.failRenewals || renewal != "renew "+p.currentToken {
		return "", "", errors.New("no")
	}
	p.issue(p.currentToken + "+")
	return p.currentToken, "renew " + p.currentToken, nil
}

func TestSessionTokenRenewal(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := newBrowser(t)
		b.node.Tokens = map[string]mq.User{}
		p := &fakeProvider{tokens: b.node.Tokens}
		b.node.Provider = p
		if w := b.request("POST", sessionPath, `{"username":"guest","password":"guest"}`); w.Code != 401 {
			t.Errorf("with a password: %d, want 401", w.Code)
		}
		_, state, _ := strings.Cut(b.request("GET", signInPath+"?from=http://example.com/", "").Header().Get("Location"), "state=")
		if w := b.request("GET", signInCallbackPath+"?code=c&state=other", ""); w.Header().Get("Location") != "/?login=again" {
			t.Errorf("wrong state: redirect to %s, want /?login=again", w.Header().Get("Location"))
		}
		b.request("GET", signInCallbackPath+"?code=c&state="+state, "")
		b.wantStatus(200, "after the login")
		if p.renewals != 0 {
			t.Error("the token was renewed immediately")
		}
		time.Sleep(time.Hour - renewBefore)
		b.wantStatus(200, "shortly before the token expires")
		b.wantStatus(200, "with the next token")
		if p.currentToken != "c+" || p.renewals != 1 {
			t.Errorf("the token is %q after %d renewals, want c+ after one", p.currentToken, p.renewals)
		}
		p.failRenewals = true
		time.Sleep(time.Hour - renewBefore)
		b.wantStatus(200, "renewal fails while the token is still valid")
	})
}
