package auth

import (
	"context"
	"errors"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

// fakeBackend authenticates users by password and gives them a tag.
type fakeBackend struct {
	users map[string]string
	tag   string
	err   error
}

func (b *fakeBackend) Login(_ context.Context, c mq.Credentials) (mq.User, error) {
	if b.err != nil {
		return mq.User{}, b.err
	}
	if p, ok := b.users[c.User]; !ok || p != c.Password {
		return mq.User{}, mq.LoginRefused(c.Mechanism, "not in the "+b.tag+" book")
	}
	return mq.User{Name: c.User, Tags: []string{b.tag}}, nil
}

func (b *fakeBackend) Authorize(_ context.Context, user mq.User, _ mq.Credentials) (mq.User, error) {
	if _, ok := b.users[user.Name]; !ok {
		return mq.User{}, mq.LoginRefused("", "not in the "+b.tag+" book")
	}
	user.Tags = []string{b.tag}
	return user, nil
}

func TestChainTriesBackendsInOrder(t *testing.T) {
	redBackend, blueBackend := &fakeBackend{users: map[string]string{"ann": "r", "bob": "r"}, tag: "red"}, &fakeBackend{users: map[string]string{"ann": "b", "cat": "b"}, tag: "blue"}
	downBackend := &fakeBackend{err: errors.New("connection refused")}
	bothBackends := Chain{{"red", redBackend, redBackend}, {"blue", blueBackend, blueBackend}}
	for _, tt := range []struct {
		name                string
		c                   Chain
		user, password      string
		wantTag, wantReason string
	}{
		{"first backend accepts", bothBackends, "ann", "r", "red", ""},
		{"second backend accepts", bothBackends, "ann", "b", "blue", ""},
		{"all backends refuse", bothBackends, "ann", "x", "", "red: not in the red book; blue: not in the blue book"},
		{"one backend is down", Chain{{"down", downBackend, downBackend}, {"blue", blueBackend, blueBackend}}, "cat", "b", "blue", ""},
		{"one backend is down and the other refuses", Chain{{"down", downBackend, downBackend}, {"blue", blueBackend, blueBackend}}, "dan", "b", "", "down: connection refused; blue: not in the blue book"},
		{"separate authorization backend", Chain{{"split", redBackend, blueBackend}}, "ann", "r", "blue", ""},
		{"authorization backend refuses", Chain{{"split", redBackend, blueBackend}}, "bob", "r", "", "split: not in the blue book"},
	} {
		u, err := tt.c.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: tt.user, Password: tt.password})
		var e *mq.Error
		switch {
		case tt.wantTag != "" && (err != nil || !u.Has(tt.wantTag)):
			t.Errorf("%s: Login = %+v, %v; want the tag %q", tt.name, u, err, tt.wantTag)
		case tt.wantTag == "" && (!errors.As(err, &e) || e.Why != tt.wantReason):
			t.Errorf("%s: Login error = %v, want the reason %q", tt.name, err, tt.wantReason)
		}
	}
	var e *mq.Error
	if _, err := (Chain{{"down", downBackend, downBackend}}).Login(t.Context(), mq.Credentials{}); !errors.As(err, &e) || e.Code != mq.InternalError || e.Why != "down: connection refused" {
		t.Errorf("only backend is down: err = %v, want an internal error with the backend's reason", err)
	}
}

func TestRefusalIsUndecidedIfBackendIsDown(t *testing.T) {
	downBackend, blueBackend := &fakeBackend{err: errors.New("connection refused")}, &fakeBackend{users: map[string]string{"cat": "b"}, tag: "blue"}
	for _, tt := range []struct {
		name string
		c    Chain
		want bool
	}{
		{"all backends respond", Chain{{"blue", blueBackend, blueBackend}, {"blue", blueBackend, blueBackend}}, false},
		{"first backend is down", Chain{{"down", downBackend, downBackend}, {"blue", blueBackend, blueBackend}}, true},
		{"last backend is down", Chain{{"blue", blueBackend, blueBackend}, {"down", downBackend, downBackend}}, true},
	} {
		_, err := tt.c.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "a"})
		var e *mq.Error
		if !errors.As(err, &e) || e.Code != mq.AccessRefused || e.Undecided != tt.want {
			t.Errorf("%s: got %+v, want a refusal with Undecided = %v", tt.name, err, tt.want)
		}
	}
}

// hangingBackend blocks until the context is done.
type hangingBackend struct{ Backend }

func (hangingBackend) Login(ctx context.Context, _ mq.Credentials) (mq.User, error) {
	<-ctx.Done()
	return mq.User{}, errors.New("no answer")
}

func TestHangingBackendDoesNotStarveOthers(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithTimeout(t.Context(), 10*time.Second)
		defer cancel()
		b := &fakeBackend{users: map[string]string{"ann": "a"}, tag: "b"}
		c := Chain{{"hung", hangingBackend{}, hangingBackend{}}, {"b", b, b}, {"hung", hangingBackend{}, hangingBackend{}}}
		if _, err := c.Login(ctx, mq.Credentials{User: "ann", Password: "a"}); err != nil || ctx.Err() != nil {
			t.Errorf("known user: %v", err)
		}
		if _, err := c.Login(ctx, mq.Credentials{User: "bob"}); err == nil || ctx.Err() != nil {
			t.Errorf("unknown user: err = %v, ctx.Err() = %v, want a refusal before the deadline", err, ctx.Err())
		}
	})
}
