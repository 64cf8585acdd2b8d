package topology

import (
	"context"
	"fmt"
	"testing"

	"warren/fsm/meta"
)

// book is metadata with users. Comparisons with slow hashes are counted.
type book struct {
	*PasswordChecker
	t      *testing.T
	state  *meta.State
	index  uint64
	nowMs  int64
	slow   int
	during func()
}

func newBook(t *testing.T) *book {
	b := &book{t: t, state: meta.New()}
	b.PasswordChecker = NewPasswordChecker(func() int64 { return b.nowMs })
	b.is = func(p meta.Password, password string) bool {
		if !p.Slow() {
			return p.Is(password)
		}
		if b.slow++; b.during != nil {
			b.during()
		}
		return p.Hash == slowly(password).Hash
	}
	return b
}

// slowly is what a book takes for the slow hash of a password.
func slowly(password string) meta.Password {
	return meta.Password{Hash: "of " + password, Algorithm: meta.HashPBKDF2}
}

func quickly(password string) meta.Password {
	return meta.NewPassword(meta.HashSHA256, []byte("salt"), password)
}

func (b *book) apply(op meta.Op) {
	b.t.Helper()
	b.index++
	if _, _, err := b.state.Apply(b.index, 1, meta.AppendEntry(nil, 1, 0, op)); err != nil {
		b.t.Fatal(err)
	}
}

func (b *book) put(user string, p meta.Password) {
	b.t.Helper()
	b.apply(meta.UserPut{Name: user, PasswordHash: p.Hash, Algorithm: p.Algorithm})
}

// try says whether a password is right, and how many slow comparisons that took.
func (b *book) try(user, password string) (right bool, slow int) {
	b.t.Helper()
	before := b.slow
	p, err := b.Check(b.t.Context(), meta.Certify(b.state.View()), user, password)
	if err != nil {
		b.t.Fatal(err)
	}
	return p.Hash != "", b.slow - before
}

func TestARefusalTakesAsLongWhoeverItIs(t *testing.T) {
	b := newBook(t)
	b.put("quick", quickly("a"))
	b.put("none", meta.Password{})
	all := []string{"quick", "none", "nobody"}
	for _, user := range all {
		if right, slow := b.try(user, "wrong"); right || slow != 0 {
			t.Errorf("without slow hashes, %s: %v after %d slow comparisons", user, right, slow)
		}
	}
	b.put("slow", slowly("a"))
	for i, want := range []int{1, 0} { // then it is known
		for _, user := range append(all, "slow") {
			if right, slow := b.try(user, "wrong"); right || slow != want {
				t.Errorf("attempt %d, %s: %v after %d slow comparisons, want %d", i+1, user, right, slow, want)
			}
		}
	}
	if right, slow := b.try("quick", "a"); !right || slow != 0 {
		t.Errorf("the right password of a quick hash: %v after %d slow comparisons", right, slow)
	}
}

func TestWhatIsRememberedOfAPasswordEndsWithIt(t *testing.T) {
	b := newBook(t)
	b.put("ann", slowly("a"))
	for _, want := range []int{1, 0, 0} {
		if right, slow := b.try("ann", "a"); !right || slow != want {
			t.Errorf("%v after %d slow comparisons, want %d", right, slow, want)
		}
	}
	b.apply(meta.UserTags{Name: "ann", Tags: []string{"management"}})
	if right, slow := b.try("ann", "a"); !right || slow != 0 {
		t.Errorf("after other tags: %v after %d slow comparisons", right, slow)
	}
	b.put("ann", slowly("b"))
	if right, _ := b.try("ann", "a"); right {
		t.Error("the old password is right after a change")
	}
	if right, _ := b.try("ann", "b"); !right {
		t.Error("the new password is wrong")
	}
	b.apply(meta.UserDelete{Name: "ann"})
	if right, _ := b.try("ann", "b"); right {
		t.Error("a user who is deleted may log in")
	}
	if right, _ := b.try("bob", "b"); right {
		t.Error("another user may log in")
	}
}

func TestWhatIsRememberedHelpsNobodyToGuess(t *testing.T) {
	one, other := newBook(t), newBook(t)
	if one.question("ann", "a", nil) == other.question("ann", "a", nil) {
		t.Error("two nodes remember the same of a password: there is no secret in it")
	}
}

func TestSlowComparisonsWaitForAPlaceAndNotForEver(t *testing.T) {
	b := newBook(t)
	b.put("ann", slowly("a"))
	b.put("bob", slowly("b"))
	b.try("bob", "b")
	b.during = func() {
		if n := len(b.places); n != 1 {
			t.Errorf("%d places are taken", n)
		}
	}
	for range cap(b.places) {
		b.places <- struct{}{}
	}
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if p, err := b.Check(ctx, meta.Certify(b.state.View()), "ann", "a"); err == nil {
		t.Errorf("with all places taken: %+v", p)
	}
	if right, _ := b.try("bob", "b"); !right {
		t.Error("who has just logged in has to wait")
	}
	for range cap(b.places) {
		<-b.places
	}
	if right, _ := b.try("ann", "a"); !right {
		t.Error("the next one may not log in")
	}
}

func TestGuessesDoNotHaveAPasswordForgottenThatIsUsed(t *testing.T) {
	b := newBook(t)
	b.put("ann", slowly("a"))
	b.try("ann", "a")
	for i := range passwordResultsMax * 2 {
		b.try("ann", fmt.Sprint("guess", i))
		if i%(passwordResultsMax/4) == 0 {
			if _, slow := b.try("ann", "a"); slow > 0 {
				t.Fatalf("forgotten after %d guesses", i)
			}
		}
	}
	if n := b.answers.Len(); n > passwordResultsMax {
		t.Errorf("%d answers are kept", n)
	}
}

func TestAnOldPasswordCountsUntilItsTime(t *testing.T) {
	b := newBook(t)
	b.put("ann", slowly("a"))
	b.apply(meta.PasswordRotate{Name: "ann", PasswordHash: slowly("b").Hash, Algorithm: meta.HashPBKDF2, UntilMs: 100})
	for _, c := range []struct {
		nowMs       int64
		user        string
		password    string
		right       bool
		slow, again int
	}{
		{99, "ann", "b", true, 1, 0}, {99, "ann", "a", true, 2, 0}, {99, "ann", "c", false, 2, 0}, {99, "nobody", "c", false, 2, 0},
		{100, "ann", "b", true, 1, 0}, {100, "ann", "a", false, 2, 0},
	} {
		b.nowMs = c.nowMs
		for _, want := range []int{c.slow, c.again} {
			if right, slow := b.try(c.user, c.password); right != c.right || slow != want {
				t.Errorf("%+v: %v after %d slow comparisons, want %d", c, right, slow, want)
			}
		}
	}
}
