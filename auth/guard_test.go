package auth

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"warren/internal/simtime"
	"warren/mq"
)

func TestGuardThrottlesPerUserAndAddress(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		backend := &fakeBackend{users: map[string]string{"ann": "a", "bob": "b"}, tag: "red"}
		g := NewGuard(Chain{{"red", backend, backend}})
		timedLogin := func(address, user, password string) (time.Duration, error) {
			begin := time.Now()
			_, err := g.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: user, Password: password, Address: address})
			return time.Since(begin), err
		}
		const addr1, addr2 = "203.0.113.1", "203.0.113.2"
		for range undelayedFailures {
			if delay, _ := timedLogin(addr1, "ann", "wrong"); delay != 0 {
				t.Fatalf("one of the first %d attempts was delayed by %v", undelayedFailures, delay)
			}
		}
		previousDelay := time.Duration(0)
		for range 8 {
			took, err := timedLogin(addr1, "ann", "wrong")
			if took < previousDelay || took > waitMax || took == 0 || err == nil {
				t.Errorf("previous delay = %v, next delay = %v, err = %v; want a refusal after a non-decreasing delay", previousDelay, took, err)
			}
			previousDelay = took
		}
		for _, other := range []struct{ address, user, password string }{{addr2, "ann", "a"}, {addr1, "bob", "b"}} {
			if took, err := timedLogin(other.address, other.user, other.password); took != 0 || err != nil {
				t.Errorf("%+v: delay = %v, err = %v; want an immediate login", other, took, err)
			}
		}
		if _, err := timedLogin(addr1, "ann", "a"); err != nil {
			t.Errorf("with the right password: %v", err)
		}
		if took, _ := timedLogin(addr1, "ann", "wrong"); took != 0 {
			t.Errorf("delay after a successful login = %v, want 0", took)
		}
	})
}

func TestGuardFailuresExpire(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		backend := &fakeBackend{users: map[string]string{"ann": "a"}, tag: "red"}
		g := NewGuard(Chain{{"red", backend, backend}})
		failLogins := func(times int) time.Duration {
			begin := time.Now()
			for range times {
				_, _ = g.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "wrong"})
			}
			return time.Since(begin)
		}
		failLogins(undelayedFailures)
		time.Sleep(10*time.Minute - time.Second)
		if failLogins(2) == 0 {
			t.Error("failures expired in less than ten minutes")
		}
		time.Sleep(10 * time.Minute)
		if took := failLogins(undelayedFailures); took != 0 {
			t.Errorf("delay after ten minutes without a failure = %v, want 0", took)
		}
	})
}

func TestGuardIgnoresBackendOutage(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		downBackend, otherBackend := &fakeBackend{err: errors.New("connection refused"), users: map[string]string{"ann": "a"}}, &fakeBackend{tag: "red"}
		g := NewGuard(Chain{{"down", downBackend, downBackend}, {"red", otherBackend, otherBackend}})
		ann := mq.Credentials{Mechanism: "PLAIN", User: "ann", Password: "a"}
		for range 2 * undelayedFailures {
			if _, err := g.Login(t.Context(), ann); err == nil {
				t.Fatal("login succeeded although no backend accepted it")
			}
		}
		downBackend.err = nil
		begin := time.Now()
		if _, err := g.Login(t.Context(), ann); err != nil || time.Since(begin) > 0 {
			t.Errorf("after an outage: delay = %v, err = %v; want an immediate login", time.Since(begin), err)
		}
	})
}

func TestGuardDoesNotThrottleTokens(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		const expiredToken, validToken = "eyJhbGciOiJSUzI1NiJ9.e30.YQ", "eyJhbGciOiJSUzI1NiJ9.e30.Yg"
		backend := &fakeBackend{users: map[string]string{"app": validToken}, tag: "red"}
		g := NewGuard(Chain{{"red", backend, backend}})
		for range 2 * undelayedFailures {
			_, _ = g.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "app", Password: expiredToken})
		}
		begin := time.Now()
		if _, err := g.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "app", Password: validToken}); err != nil || time.Since(begin) > 0 {
			t.Errorf("valid token: delay = %v, err = %v; want an immediate login", time.Since(begin), err)
		}
	})
}

func TestGuardSerializesConcurrentAttempts(t *testing.T) {
	simtime.Test(t, func(t *testing.T) {
		backend := &refusingBackend{}
		g := NewGuard(Chain{{"red", backend, backend}})
		var wg sync.WaitGroup
		for range undelayedFailures {
			_, _ = g.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann"})
		}
		var mu sync.Mutex
		throttledCount := 0
		for range 1000 {
			wg.Go(func() {
				_, err := g.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: "ann"})
				if err != nil && strings.Contains(err.(*mq.Error).Why, "too many failed logins") {
					mu.Lock()
					throttledCount++
					mu.Unlock()
				}
			})
		}
		wg.Wait()
		if backendCalls := backend.count() - undelayedFailures; backendCalls > 30 || backendCalls+throttledCount != 1000 {
			t.Errorf("of 1000 concurrent attempts, %d reached the backend and %d were rejected", backendCalls, throttledCount)
		}
		for i := range 3 * failureEntriesMax {
			g.recordFailure(uint64(i), 0, time.Now())
		}
		if n := g.failures.Len(); n > failureEntriesMax {
			t.Errorf("%d failure records, want at most failureEntriesMax", n)
		}
	})
}

// refusingBackend refuses and counts all logins.
type refusingBackend struct {
	mu         sync.Mutex
	loginCount int
}

func (a *refusingBackend) count() int {
	a.mu.Lock()
	defer a.mu.Unlock()
	return a.loginCount
}

func (a *refusingBackend) Login(_ context.Context, c mq.Credentials) (mq.User, error) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.loginCount++
	return mq.User{}, mq.LoginRefused(c.Mechanism, fmt.Sprint("no ", a.loginCount))
}

func (a *refusingBackend) Authorize(_ context.Context, user mq.User, _ mq.Credentials) (mq.User, error) {
	return user, nil
}
