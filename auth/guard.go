package auth

import (
	"context"
	"hash/maphash"
	"strings"
	"sync"
	"time"

	"warren/internal/recent"
	"warren/mq"
)

// What somebody may try before waiting, and how long the waits are. They double with each wrong
// password, and who would wait for more than waitMax is refused at once: a login has to end within
// a few seconds. It is all forgotten failuresTTL after the last one.
const (
	freeFailures      = 10
	waitFirst         = 100 * time.Millisecond
	waitMax           = 2 * time.Second
	failuresTTL       = 10 * time.Minute
	failureEntriesMax = 20_000 // that are remembered: some megabytes
)

// Guard slows down who guesses passwords: after some wrong ones from one address for one name, the
// next ones from there for that name wait. Other names and other addresses do not. All
// spellings of a name count as one.
type Guard struct {
	Chain
	// Restrictions may be nil. They are set before the first login.
	Restrictions Restrictions

	seed maphash.Seed

	mu       sync.Mutex
	failures recent.Map[uint64, failureRecord] // guarded by mu
}

// failureRecord are wrong passwords, one after the other.
type failureRecord struct {
	count int
	last  time.Time
	next  time.Time // before which nothing is tried

	spelling uint64 // the hash of the name as it was given, or 0 if there were several
}

// NewGuard returns a Guard before c.
func NewGuard(c Chain) *Guard {
	return &Guard{Chain: c, seed: maphash.MakeSeed(), failures: recent.New[uint64, failureRecord](failureEntriesMax, failuresTTL)}
}

// Login is that of the Chain, after a wait where there were wrong passwords.
func (g *Guard) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	if !hasPassword(c) { // certificates and tokens cannot be guessed
		user, _, err := g.authenticate(ctx, c)
		return user, err
	}
	key := maphash.Comparable(g.seed, [2]string{c.Address, foldName(c.User)})
	spelling := maphash.String(g.seed, c.User)
	wait, ok := g.reserveAttempt(key, time.Now())
	if !ok {
		return mq.User{}, mq.LoginRefused(c.Mechanism, "too many failed logins for this user from this address: try again in a few seconds")
	}
	if wait > 0 {
		select {
		case <-time.After(wait):
		case <-ctx.Done():
			return mq.User{}, ctx.Err()
		}
	}
	user, undecided, err := g.authenticate(ctx, c)
	if err == nil {
		g.resetFailures(key, spelling)
	} else if undecided == nil { // otherwise the password may have been right
		g.recordFailure(key, spelling, time.Now())
	}
	return user, err
}

// authenticate asks the Chain, and applies the Restrictions. Their refusal counts as a wrong password, so
// that the waits do not reveal a right one.
func (g *Guard) authenticate(ctx context.Context, c mq.Credentials) (_ mq.User, undecided, _ error) {
	user, undecided, err := g.login(ctx, c)
	if err != nil {
		return mq.User{}, undecided, err
	}
	if err := checkRestrictions(g.Restrictions, user, c); err != nil {
		return mq.User{}, nil, err
	}
	return user, nil, nil
}

// hasPassword reports whether c is a name and a password, and not a certificate or a token.
func hasPassword(c mq.Credentials) bool {
	return c.Mechanism != "EXTERNAL" && c.User != "" && !isToken(c.Password)
}

// isToken reports whether a password is in the form of a signed token (RFC 7515, section 7.1), whose
// head begins with a brace and a quote. Many clients give any name with theirs, and all the same one.
func isToken(password string) bool {
	return strings.HasPrefix(password, "eyJ") && strings.Count(password, ".") == 2
}

// reserveAttempt is how long an attempt has to wait for its turn. False says that too many wait already.
func (g *Guard) reserveAttempt(key uint64, now time.Time) (time.Duration, bool) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.failuresLocked(key, now)
	if m.count < freeFailures {
		return 0, true
	}
	wait := max(0, m.next.Sub(now))
	if wait > waitMax {
		return 0, false
	}
	m.next = now.Add(wait + m.interval()) // those that come at the same time wait for each other
	g.failures.Put(key, m)
	return wait, true
}

// interval is the time between two attempts.
func (m failureRecord) interval() time.Duration {
	return min(waitMax, waitFirst<<min(m.count-freeFailures, 10))
}

func (g *Guard) recordFailure(key, spelling uint64, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	m := g.failuresLocked(key, now)
	if m.count > 0 && m.spelling != spelling {
		spelling = 0
	}
	m.last, m.spelling = now, spelling
	if m.count++; m.count == freeFailures {
		m.next = now.Add(m.interval())
	}
	g.failures.Put(key, m)
}

// failuresLocked is what is remembered of somebody. mu is held.
func (g *Guard) failuresLocked(key uint64, now time.Time) failureRecord {
	m, _ := g.failures.Get(key)
	if now.Sub(m.last) >= failuresTTL {
		return failureRecord{}
	}
	return m
}

// resetFailures clears the count after a right password. Misses under another spelling stay: that may be
// another user, and the owner of "Ann" must not clear the guesses at "ann".
func (g *Guard) resetFailures(key, spelling uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m, _ := g.failures.Get(key); m.spelling == spelling {
		g.failures.Delete(key)
	}
}
