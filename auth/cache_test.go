package auth

import (
	"context"
	"errors"
	"strconv"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

// countingBackend returns a preset result and counts its calls.
type countingBackend struct {
	calls   int
	err     error
	expires time.Time
	address string
}

func (c *countingBackend) Login(_ context.Context, creds mq.Credentials) (mq.User, error) {
	c.calls++
	return mq.User{Name: creds.User, Rights: c}, c.err
}

func (c *countingBackend) Authorize(ctx context.Context, _ mq.User, creds mq.Credentials) (mq.User, error) {
	return c.Login(ctx, creds)
}

func (c *countingBackend) From(address string) mq.Rights { c.address = address; return c }

func (c *countingBackend) respond() error { c.calls++; return c.err }

func (c *countingBackend) Enter(string) error                         { return c.respond() }
func (c *countingBackend) Use(string, string, string, string) error   { return c.respond() }
func (c *countingBackend) Route(string, string, string, string) error { return c.respond() }
func (c *countingBackend) Until() time.Time                           { return c.expires }

// callsDuring returns the number of backend calls that f causes.
func (c *countingBackend) callsDuring(f func()) int {
	before := c.calls
	f()
	return c.calls - before
}

func TestCacheHitsAndExpiry(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := &countingBackend{}
		c := NewCache(Step{"b", b, b}, time.Minute, false)
		login := func(user, password, address string) mq.Rights {
			u, err := c.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: user, Password: password, Address: address})
			if err != nil || u.Name != user {
				t.Fatalf("Login = %+v, %v; want user %q", u, err, user)
			}
			return u.Rights
		}
		annRights := login("ann", "a", "10.0.0.1")
		for _, tt := range []struct {
			name string
			call func()
			want int
		}{
			{"the same password from another address", func() { annRights = login("ann", "a", "10.0.0.2") }, 0},
			{"another password", func() { login("ann", "b", "") }, 1},
			{"a name and a password with the same concatenation", func() { login("anna", "", "") }, 1},
			{"an MQTT client id", func() {
				c.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "a", ClientID: "c"})
			}, 1},
			{"a vhost", func() { annRights.Enter("v") }, 1},
			{"the same vhost", func() { annRights.Enter("v") }, 0},
			{"the same vhost from another address", func() { login("ann", "a", "10.0.0.3").Enter("v") }, 1},
			{"a queue", func() { annRights.Use("v", "queue", "q", "read") }, 1},
			{"the same queue from another address", func() { login("ann", "a", "10.0.0.3").Use("v", "queue", "q", "read") }, 0},
			{"another permission", func() { annRights.Use("v", "queue", "q", "write") }, 1},
			{"the same queue for another login", func() { login("ann", "b", "").Use("v", "queue", "q", "read") }, 1},
			{"a routing key", func() { annRights.Route("v", "x", "k", "write") }, 1},
			{"after the TTL", func() { time.Sleep(time.Minute); login("ann", "a", "").Use("v", "queue", "q", "read") }, 2},
		} {
			if got := b.callsDuring(tt.call); got != tt.want {
				t.Errorf("%s: the backend was called %d times, want %d", tt.name, got, tt.want)
			}
		}
		login("ann", "a", "10.0.0.9")
		if b.address != "10.0.0.9" {
			t.Errorf("rights are bound to address %q, want 10.0.0.9", b.address)
		}
	})
}

func TestCacheRefusalsOption(t *testing.T) {
	for _, tt := range []struct {
		err           error
		cacheRefusals bool
		want          int // backend calls for two logins
	}{
		{mq.LoginRefused("PLAIN", "no"), false, 2},
		{mq.LoginRefused("PLAIN", "no"), true, 1},
		{errors.New("connection refused"), true, 2},
	} {
		b := &countingBackend{err: tt.err}
		c := NewCache(Step{"b", b, b}, time.Minute, tt.cacheRefusals)
		got := b.callsDuring(func() {
			for range 2 {
				if _, err := c.Login(t.Context(), mq.Credentials{User: "ann"}); !errors.Is(err, tt.err) {
					t.Errorf("Login error = %v, want %v", err, tt.err)
				}
			}
		})
		if got != tt.want {
			t.Errorf("%v, cacheRefusals = %v: %d backend calls, want %d", tt.err, tt.cacheRefusals, got, tt.want)
		}
	}
}

func TestCacheEntryExpiresWithLogin(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		b := &countingBackend{expires: time.Now().Add(time.Second)}
		c := NewCache(Step{"b", b, b}, time.Minute, false)
		login := func() { c.Login(t.Context(), mq.Credentials{User: "ann"}) }
		login()
		time.Sleep(time.Second)
		if b.callsDuring(login) != 1 {
			t.Error("expired login was served from the cache")
		}
	})
}

func TestCacheSizeIsBounded(t *testing.T) {
	b := &countingBackend{}
	c := NewCache(Step{"b", b, b}, time.Hour, false)
	for i := range cacheEntriesMax * 3 / 2 {
		c.Login(t.Context(), mq.Credentials{User: strconv.Itoa(i)})
	}
	if n := c.entries.Len(); n > cacheEntriesMax {
		t.Errorf("cache has %d entries, want at most cacheEntriesMax", n)
	}
	if b.callsDuring(func() { c.Login(t.Context(), mq.Credentials{User: strconv.Itoa(cacheEntriesMax*3/2 - 1)}) }) != 0 {
		t.Error("the newest entry was evicted")
	}
}
