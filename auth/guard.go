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

// Login throttling. After freeFailures wrong passwords, each attempt is delayed, and the delay doubles with
// each failure. An attempt that would wait longer than waitMax is refused immediately, because a login must
// finish within a few seconds. The count expires failuresTTL after the last failure.
const (
	freeFailures      = 10
	initialWait       = 100 * time.Millisecond
	waitMax           = 2 * time.Second
	failuresTTL       = 10 * time.Minute
	failureEntriesMax = 20_000 // a few megabytes
)

// Guard throttles password guessing. After repeated failures for one name from one address, it delays further
// attempts for that pair only. All spellings of a name count as one.
type Guard struct {
	Chain
	// Restrictions may be nil. It must be set before the first login.
	Restrictions Restrictions

	seed maphash.Seed

	mu       sync.Mutex
	failures recent.Map[uint64, failureRecord] // guarded by mu
}

// failureRecord tracks consecutive failed logins.
type failureRecord struct {
	count int
	last  time.Time
	next  time.Time // earliest time of the next attempt

	spelling uint64 // the hash of the exact name used in the failures, or 0 if they used several spellings
}

// NewGuard returns a Guard that wraps c.
func NewGuard(c Chain) *Guard {
	return &Guard{Chain: c, seed: maphash.MakeSeed(), failures: recent.New[uint64, failureRecord](failureEntriesMax, failuresTTL)}
}

// Login calls the Chain, after a delay if earlier attempts failed.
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

// authenticate calls the Chain and applies the Restrictions. A login that the Restrictions refuse counts as a
// wrong password, so that the delays do not reveal whether the password was correct.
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

// isToken reports whether a password has the form of a signed token (RFC 7515, section 7.1), whose encoded
// header begins with a brace and a quote. Tokens are not throttled by username, because many clients send the
// same arbitrary username with their tokens.
func isToken(password string) bool {
	return strings.HasPrefix(password, "eyJ") && strings.Count(password, ".") == 2
}

// reserveAttempt returns the delay for a login attempt. It returns false if too many attempts are already
// waiting.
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
	m.next = now.Add(wait + m.interval()) // concurrent attempts are serialized
	g.failures.Put(key, m)
	return wait, true
}

// interval returns the minimum time between two attempts.
func (m failureRecord) interval() time.Duration {
	return min(waitMax, initialWait<<min(m.count-freeFailures, 10))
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

// failuresLocked returns the unexpired record for key. The caller holds mu.
func (g *Guard) failuresLocked(key uint64, now time.Time) failureRecord {
	m, _ := g.failures.Get(key)
	if now.Sub(m.last) >= failuresTTL {
		return failureRecord{}
	}
	return m
}

// resetFailures clears the count after a successful login. Failures under another spelling are kept, because
// that may be another user: a login by "Ann" must not reset the guesses at "ann".
func (g *Guard) resetFailures(key, spelling uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if m, _ := g.failures.Get(key); m.spelling == spelling {
		g.failures.Delete(key)
	}
}
