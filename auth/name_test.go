package auth

import (
	"context"
	"iter"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

func spellingsOfAnn() []string {
	return []string{"ANN", "Ann", " ann", "ann   ", "ann\u00a0", "\uff41nn", "a\u00adnn", "an\u200bn", "ann\x00", "ánn", "a\u0301nn", "ann\ufe0f", "𝐀nn"}
}

func TestFoldName(t *testing.T) {
	keys := map[string]string{}
	for name, spellings := range map[string][]string{
		"ann":            spellingsOfAnn(),
		"anna":           nil,
		"an n":           {"an   n", "an\tn"},
		"a.nn":           nil,
		"strasse":        {"Straße", "STRASSE"},
		"uid=ann,dc=org": {"UID = Ann , DC=org ", `uid=\61nn;dc=org`, `userid="ann",dc=org`, "0.9.2342.19200300.100.1.1=ann,dc=org", `uid=ann\20,dc=org`, "uid=ann,dc=org,"},
		"uid=bob,dc=org": nil,
	} {
		if other, ok := keys[foldName(name)]; ok {
			t.Errorf("%q and %q have the same key", name, other)
		}
		keys[foldName(name)] = name
		for _, s := range spellings {
			if foldName(s) != foldName(name) {
				t.Errorf("%q has the key %q, want %q", s, foldName(s), foldName(name))
			}
		}
	}
}

func TestGuardCountsFailuresAcrossSpellings(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		backend := &fakeBackend{users: map[string]string{"ann": "a", "Ann": "known"}, tag: "red"}
		g := NewGuard(Chain{{"red", backend, backend}})
		timedLogin := func(user, password string) time.Duration {
			begin := time.Now()
			_, _ = g.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: user, Password: password})
			return time.Since(begin)
		}
		for _, name := range spellingsOfAnn()[:undelayedFailures] {
			timedLogin(name, "wrong")
		}
		if timedLogin("ann", "wrong") == 0 {
			t.Error("attempt with a new spelling was not delayed")
		}
		timedLogin("Ann", "known")
		if timedLogin("ann", "wrong") == 0 {
			t.Error("the login of another user has cleared the count")
		}
	})
}

// acceptAllBackend is an external backend that accepts every name. A token logs in as "Ann".
type acceptAllBackend struct{ Backend }

func (acceptAllBackend) Login(_ context.Context, c mq.Credentials) (mq.User, error) {
	if isToken(c.Password) {
		c.User = "Ann"
	}
	return mq.User{Name: c.User, Rights: struct{ mq.Rights }{}}, nil
}

type fakeRestrictions struct{ loopback, limited []string }

func (r fakeRestrictions) LoopbackUsers() []string        { return r.loopback }
func (r fakeRestrictions) LimitedUsers() iter.Seq[string] { return slices.Values(r.limited) }

func TestRestrictionsApplyToAllSpellings(t *testing.T) {
	refusalReason := func(r fakeRestrictions, user, password string, loopback bool) string {
		g := NewGuard(Chain{{"any", acceptAllBackend{}, acceptAllBackend{}}})
		g.Restrictions = r
		if _, err := g.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: user, Password: password, Loopback: loopback}); err != nil {
			return err.(*mq.Error).Why
		}
		return ""
	}
	loopbackOnly, withLimits := fakeRestrictions{loopback: []string{"ann"}}, fakeRestrictions{limited: []string{"ann"}}
	for _, name := range append(spellingsOfAnn(), "ann") {
		if got := refusalReason(loopbackOnly, name, "p", false); !strings.Contains(got, "loopback_users") {
			t.Errorf("%q from another machine: refusal = %q, want loopback_users", name, got)
		}
		if got := refusalReason(loopbackOnly, name, "p", true); got != "" {
			t.Errorf("%q from this machine: refusal = %q, want none", name, got)
		}
		if got := refusalReason(withLimits, name, "p", false); strings.Contains(got, "user limits") == (name == "ann") {
			t.Errorf("%q with limits on ann: refusal = %q, want one unless the name is exactly ann", name, got)
		}
	}
	const token = "eyJa.b.c"
	if got := refusalReason(loopbackOnly, "bob", "p", false) + refusalReason(loopbackOnly, "ann", token, false) + refusalReason(withLimits, "", token, false); got != "" {
		t.Errorf("another user is refused: %q", got)
	}
	if refusalReason(fakeRestrictions{loopback: []string{"Ann"}}, "", token, false) == "" {
		t.Error("remote token login of a loopback user succeeded")
	}
}
