package topology

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// fakeRights is a backend that grants a fixed set of rights and records its queries.
type fakeRights struct {
	allowed map[string]bool
	queries []string
}

func (r *fakeRights) check(format string, args ...any) error {
	q := fmt.Sprintf(format, args...)
	r.queries = append(r.queries, q)
	if !r.allowed[q] {
		return errors.New("backend denied " + q)
	}
	return nil
}

func (r *fakeRights) Enter(vhost string) error { return r.check("enter %s", vhost) }
func (r *fakeRights) Use(vhost, kind, name, permission string) error {
	return r.check("%s %s %s in %s", permission, kind, name, vhost)
}
func (r *fakeRights) Route(vhost, exchange, key, permission string) error {
	return r.check("%s %s with %s in %s", permission, exchange, key, vhost)
}
func (*fakeRights) Until() time.Time { return time.Time{} }

func TestExternalBackendAuthorization(t *testing.T) {
	f := newFixture(t)
	r := &fakeRights{allowed: map[string]bool{"enter /": true, "write exchange amq.default in /": true, "write amq.topic with a.b in /": true}}
	user := mq.User{Name: "someone", Rights: r}
	if err := CheckVHost(t.Context(), f.catalog, user, "/"); err != nil {
		t.Error(err)
	}
	a, v := newAccess(user, "/"), f.catalog.View()
	for range 2 {
		if err := a.AllowPublish(v, ""); err != nil {
			t.Error(err)
		}
	}
	if err := a.AllowTopic(v, "write", "amq.topic", "a.b"); err != nil {
		t.Error(err)
	}
	if len(r.queries) != 3 {
		t.Errorf("backend queries = %q, want each once", r.queries)
	}
	err := a.Read(meta.Certify(v), QueueResource, "q")
	checkErrorText(t, err, "ACCESS_REFUSED - read access to queue 'q' in vhost '/' refused for user 'someone'")
	var e *mq.Error
	if !errors.As(err, &e) || e.Why != "backend denied read queue q in /" {
		t.Errorf("reason = %q, want the backend's error", e.Why)
	}
}

func TestLoginRefusalReason(t *testing.T) {
	f := newFixture(t)
	for _, tt := range []struct {
		c    mq.Credentials
		want string
	}{
		{mq.Credentials{Mechanism: "PLAIN", User: "bob", Password: "x"}, "the password is wrong"},
		{mq.Credentials{Mechanism: "PLAIN", User: "nobody", Password: "x"}, "the user does not exist"},
		{mq.Credentials{Mechanism: "PLAIN", User: "guest", Password: "guest"}, "the user can only log in from localhost (loopback_users)"},
	} {
		_, err := Login(t.Context(), f.catalog, NewPasswordChecker(func() int64 { return 0 }), tt.c, []string{"guest"})
		var e *mq.Error
		if !errors.As(err, &e) || e.Why != tt.want {
			t.Errorf("%+v: got %v, want the reason %q", tt.c, err, tt.want)
		}
	}
}
