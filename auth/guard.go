package auth

import (
	"context"
	"hash/maphash"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"warren/internal/recent"
	"warren/mq"
)

// Login throttling. After undelayedFailures wrong passwords, each attempt is delayed, and the delay doubles
// with each failure. An attempt that would wait longer than waitMax is refused immediately, because a login
// must finish within a few seconds. The count expires failuresTTL after the last failure.
const (
	undelayedFailures = 10
	initialWait       = 100 * time.Millisecond
	waitMax           = 2 * time.Second
	failuresTTL       = 10 * time.Minute
	failureEntriesMax = 20_000 // a few megabytes
)

// Guard throttles password guessing. After repeated failures for one name from one address, it delays further
// attempts for that pair only. Variants of a name, such as those in another case, count as one name.
type Guard struct {
	Chain
	// Restrictions may be nil. It must be set before the first login.
	Restrictions Restrictions

	seed      maphash.Seed
	throttled atomic.Uint64

	mu       sync.Mutex
	failures recent.Map[uint64, failureRecord] // guarded by mu
}

// failureRecord tracks consecutive failed logins.
type failureRecord struct {
	count       int
	lastFailure time.Time
	nextAttempt time.Time // earliest time of the next attempt

	nameHash uint64 // the hash of the exact name used in the failures, or 0 if they used several spellings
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
	nameHash := maphash.String(g.seed, c.User)
	wait, ok := g.reserveAttempt(key, time.Now())
	if !ok || wait > 0 {
		g.throttled.Add(1)
	}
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
	user, backendErr, err := g.authenticate(ctx, c)
	if err == nil {
		g.resetFailures(key, nameHash)
	} else if backendErr == nil { // otherwise the password may have been right
		g.recordFailure(key, nameHash, time.Now())
	}
	return user, err
}

// Throttled returns how many logins were delayed or refused because earlier ones had failed.
func (g *Guard) Throttled() uint64 { return g.throttled.Load() }

// authenticate calls the Chain and applies the Restrictions. A login that the Restrictions refuse counts as a
// wrong password, so that the delays do not reveal whether the password was correct.
func (g *Guard) authenticate(ctx context.Context, c mq.Credentials) (_ mq.User, backendErr, _ error) {
	user, backendErr, err := g.login(ctx, c)
	if err != nil {
		return mq.User{}, backendErr, err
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
	record := g.failuresLocked(key, now)
	if record.count < undelayedFailures {
		return 0, true
	}
	wait := max(0, record.nextAttempt.Sub(now))
	if wait > waitMax {
		return 0, false
	}
	record.nextAttempt = now.Add(wait + record.interval()) // concurrent attempts are serialized
	g.failures.Put(key, record)
	return wait, true
}

// interval returns the minimum time between two attempts.
func (r failureRecord) interval() time.Duration {
	return min(waitMax, initialWait<<min(r.count-undelayedFailures, 10))
}

func (g *Guard) recordFailure(key, nameHash uint64, now time.Time) {
	g.mu.Lock()
	defer g.mu.Unlock()
	record := g.failuresLocked(key, now)
	if record.count > 0 && record.nameHash != nameHash {
		nameHash = 0
	}
	record.lastFailure, record.nameHash = now, nameHash
	if record.count++; record.count == undelayedFailures {
		record.nextAttempt = now.Add(record.interval())
	}
	g.failures.Put(key, record)
}

// failuresLocked returns the unexpired record for key. The caller holds mu.
func (g *Guard) failuresLocked(key uint64, now time.Time) failureRecord {
	record, _ := g.failures.Get(key)
	if now.Sub(record.lastFailure) >= failuresTTL {
		return failureRecord{}
	}
	return record
}

// resetFailures clears the count after a successful login. It keeps failures under a variant of the name,
// which may belong to another user: a login by "Ann" must not reset the guesses at "ann".
func (g *Guard) resetFailures(key, nameHash uint64) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if record, _ := g.failures.Get(key); record.nameHash == nameHash {
		g.failures.Delete(key)
	}
}
