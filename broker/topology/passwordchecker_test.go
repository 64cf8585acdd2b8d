package topology

import (
	"context"
	"fmt"
	"testing"

	"warren/fsm/meta"
)

// checkerFixture is a PasswordChecker with user metadata. It counts slow comparisons.
type checkerFixture struct {
	*PasswordChecker
	t               *testing.T
	state           *meta.State
	index           uint64
	nowMs           int64
	slowComparisons int
	onSlowCompare   func()
}

func newCheckerFixture(t *testing.T) *checkerFixture {
	b := &checkerFixture{t: t, state: meta.New()}
	b.PasswordChecker = NewPasswordChecker(func() int64 { return b.nowMs })
	b.verify = func(p meta.Password, password string) bool {
		if !p.IsSlow() {
			return p.Matches(password)
		}
		b.slowComparisons++
		if b.onSlowCompare != nil {
			b.onSlowCompare()
		}
		return p.Hash == slowHash(password).Hash
	}
	return b
}

// slowHash returns a fake slow hash of password.
func slowHash(password string) meta.Password {
	return meta.Password{Hash: "of " + password, Algorithm: meta.HashPBKDF2}
}

func fastHash(password string) meta.Password {
	return meta.NewPassword(meta.HashSHA256, []byte("salt"), password)
}

func (b *checkerFixture) apply(op meta.Op) {
	b.t.Helper()
	b.index++
	if _, _, err := b.state.Apply(b.index, 1, meta.AppendEntry(nil, 1, 0, op)); err != nil {
		b.t.Fatal(err)
	}
}

func (b *checkerFixture) putUser(user string, p meta.Password) {
	b.t.Helper()
	b.apply(meta.UserPut{Name: user, PasswordHash: p.Hash, Algorithm: p.Algorithm})
}

// tryPassword reports whether a password is accepted, and the number of slow comparisons made.
func (b *checkerFixture) tryPassword(user, password string) (ok bool, slowComparisons int) {
	b.t.Helper()
	before := b.slowComparisons
	p, err := b.Check(b.t.Context(), meta.Certify(b.state.View()), user, password)
	if err != nil {
		b.t.Fatal(err)
	}
	return p.Hash != "", b.slowComparisons - before
}

func TestFailedCheckCostIndependentOfUser(t *testing.T) {
	b := newCheckerFixture(t)
	b.putUser("quick", fastHash("a"))
	b.putUser("none", meta.Password{})
	users := []string{"quick", "none", "nobody"}
	for _, user := range users {
		if ok, slow := b.tryPassword(user, "wrong"); ok || slow != 0 {
			t.Errorf("without slow hashes, %s: accepted = %v after %d slow comparisons", user, ok, slow)
		}
	}
	b.putUser("slow", slowHash("a"))
	for i, want := range []int{1, 0} { // the second attempt is cached
		for _, user := range append(users, "slow") {
			if ok, slow := b.tryPassword(user, "wrong"); ok || slow != want {
				t.Errorf("attempt %d, %s: accepted = %v after %d slow comparisons, want %d", i+1, user, ok, slow, want)
			}
		}
	}
	if ok, slow := b.tryPassword("quick", "a"); !ok || slow != 0 {
		t.Errorf("correct password with a fast hash: accepted = %v after %d slow comparisons", ok, slow)
	}
}

func TestCachedResultInvalidAfterPasswordChange(t *testing.T) {
	b := newCheckerFixture(t)
	b.putUser("ann", slowHash("a"))
	for _, want := range []int{1, 0, 0} {
		if ok, slow := b.tryPassword("ann", "a"); !ok || slow != want {
			t.Errorf("accepted = %v after %d slow comparisons, want %d", ok, slow, want)
		}
	}
	b.apply(meta.UserTags{Name: "ann", Tags: []string{"management"}})
	if ok, slow := b.tryPassword("ann", "a"); !ok || slow != 0 {
		t.Errorf("after a change of tags: accepted = %v after %d slow comparisons", ok, slow)
	}
	b.putUser("ann", slowHash("b"))
	if ok, _ := b.tryPassword("ann", "a"); ok {
		t.Error("the old password is accepted after a change")
	}
	if ok, _ := b.tryPassword("ann", "b"); !ok {
		t.Error("the new password is rejected")
	}
	b.apply(meta.UserDelete{Name: "ann"})
	if ok, _ := b.tryPassword("ann", "b"); ok {
		t.Error("a deleted user can log in")
	}
	if ok, _ := b.tryPassword("bob", "b"); ok {
		t.Error("an unknown user can log in")
	}
}

func TestCacheKeyUsesSecret(t *testing.T) {
	first, second := newCheckerFixture(t), newCheckerFixture(t)
	if first.cacheKey("ann", "a", nil) == second.cacheKey("ann", "a", nil) {
		t.Error("two checkers derive the same cache key")
	}
}

func TestSlowComparisonWaitsForSlotUntilCanceled(t *testing.T) {
	b := newCheckerFixture(t)
	b.putUser("ann", slowHash("a"))
	b.putUser("bob", slowHash("b"))
	b.tryPassword("bob", "b")
	b.onSlowCompare = func() {
		if n := len(b.slots); n != 1 {
			t.Errorf("%d slots are taken during a comparison, want 1", n)
		}
	}
	for range cap(b.slots) {
		b.slots <- struct{}{}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if p, err := b.Check(ctx, meta.Certify(b.state.View()), "ann", "a"); err == nil {
		t.Errorf("Check with all slots taken = %+v, want an error", p)
	}
	if ok, _ := b.tryPassword("bob", "b"); !ok {
		t.Error("cached password was not accepted while all slots were taken")
	}
	for range cap(b.slots) {
		<-b.slots
	}
	if ok, _ := b.tryPassword("ann", "a"); !ok {
		t.Error("login failed after the slots were released")
	}
}

func TestWrongGuessesDoNotEvictActivePassword(t *testing.T) {
	b := newCheckerFixture(t)
	b.putUser("ann", slowHash("a"))
	b.tryPassword("ann", "a")
	for i := range maxCachedPasswords * 2 {
		b.tryPassword("ann", fmt.Sprint("guess", i))
		if i%(maxCachedPasswords/4) == 0 {
			if _, slow := b.tryPassword("ann", "a"); slow > 0 {
				t.Fatalf("evicted after %d guesses", i)
			}
		}
	}
	if n := b.cache.Len(); n > maxCachedPasswords {
		t.Errorf("%d results are cached, want at most maxCachedPasswords", n)
	}
}

func TestOldPasswordValidUntilExpiry(t *testing.T) {
	b := newCheckerFixture(t)
	b.putUser("ann", slowHash("a"))
	b.apply(meta.PasswordRotate{Name: "ann", PasswordHash: slowHash("b").Hash, Algorithm: meta.HashPBKDF2, UntilMs: 100})
	for _, c := range []struct {
		nowMs                      int64
		user                       string
		password                   string
		ok                         bool
		wantSlow, wantSlowOnRepeat int
	}{
		{99, "ann", "b", true, 1, 0}, {99, "ann", "a", true, 2, 0}, {99, "ann", "c", false, 2, 0}, {99, "nobody", "c", false, 2, 0},
		{100, "ann", "b", true, 1, 0}, {100, "ann", "a", false, 2, 0},
	} {
		b.nowMs = c.nowMs
		for _, want := range []int{c.wantSlow, c.wantSlowOnRepeat} {
			if ok, slow := b.tryPassword(c.user, c.password); ok != c.ok || slow != want {
				t.Errorf("%+v: accepted = %v after %d slow comparisons, want %d", c, ok, slow, want)
			}
		}
	}
}
