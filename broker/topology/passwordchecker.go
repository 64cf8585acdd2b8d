package topology

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/base64"
	"encoding/binary"
	"fmt"
	"runtime"
	"slices"
	"sync"
	"time"

	"warren/fsm/meta"
	"warren/internal/recent"
)

const (
	maxCachedPasswords = 20_000 // a few megabytes
	passwordCacheTTL   = 5 * time.Minute
)

// PasswordChecker verifies passwords against their hashes, for logins of any protocol. Slow hashes use at
// most half of the processors, so that a burst of logins leaves the rest for messages.
//
// Results of slow comparisons are cached, because HTTP API scrapers log in with each request. The cache key
// is a MAC of the user name, the hashes and the password, so an entry can never become wrong. The user's
// hashes are looked up on each check, so the cache needs no invalidation.
type PasswordChecker struct {
	verify func(p meta.Password, password string) bool // meta.Password.Matches, except in tests
	nowMs  func() int64
	slots  chan struct{} // semaphore for slow comparisons
	secret [sha256.Size]byte

	mu           sync.Mutex // guards the fields below
	cache        recent.Map[passwordDigest, meta.Password]
	maxSlow      int    // the most slow hashes that any user has
	maxSlowIndex uint64 // metadata index at which maxSlow was computed
}

type passwordDigest [sha256.Size]byte

// NewPasswordChecker returns a PasswordChecker with an empty cache. nowMs is the clock for password expiry.
func NewPasswordChecker(nowMs func() int64) *PasswordChecker {
	c := &PasswordChecker{
		verify: meta.Password.Matches,
		nowMs:  nowMs,
		slots:  make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		cache:  recent.New[passwordDigest, meta.Password](maxCachedPasswords, passwordCacheTTL),
	}
	rand.Read(c.secret[:]) // never fails
	return c
}

// dummyHash and dummySlowHash equalize the work for unknown users and users with fewer hashes. No known
// password matches them.
var (
	dummyHash     = meta.Password{Hash: base64.StdEncoding.EncodeToString(make([]byte, 36)), Algorithm: meta.HashSHA256}
	dummySlowHash = meta.Password{Hash: base64.StdEncoding.EncodeToString(make([]byte, 48)), Algorithm: meta.HashPBKDF2}
)

// Check returns the user's hash that matches password, or a zero Password. A failed check takes the same time
// for every user name, so it does not reveal which users exist. An error means that ctx ended before the
// check could run.
func (c *PasswordChecker) Check(ctx context.Context, current meta.Current, user, password string) (meta.Password, error) {
	v := current.View()
	var slowHashes []meta.Password
	if u := v.User(user); u != nil {
		for _, p := range v.Passwords(u, c.nowMs()) {
			switch {
			case p.IsSlow():
				slowHashes = append(slowHashes, p)
			case c.verify(p, password):
				return p, nil
			}
		}
	}
	if len(slowHashes) == 0 {
		c.verify(dummyHash, password)
	}
	comparisons := max(c.maxSlowHashes(v), len(slowHashes))
	if comparisons == 0 {
		return meta.Password{}, nil
	}
	key := c.cacheKey(user, password, slowHashes)
	if p, ok := c.lookup(key); ok {
		return p, nil
	}
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return meta.Password{}, fmt.Errorf("too many password checks are in progress: %w", ctx.Err())
	}
	if p, ok := c.lookup(key); ok { // a concurrent check may have filled the cache
		return p, nil
	}
	for len(slowHashes) < comparisons {
		slowHashes = append(slowHashes, dummySlowHash)
	}
	var found meta.Password
	for _, p := range slowHashes {
		if c.verify(p, password) {
			found = p
			break
		}
	}
	c.store(key, found)
	return found, nil
}

// StillValid reports whether a password returned by Check is still one of the user's.
func (c *PasswordChecker) StillValid(v *meta.View, u *meta.User, p meta.Password) bool {
	return slices.Contains(v.Passwords(u, c.nowMs()), p)
}

// maxSlowHashes returns the largest number of slow hashes that any user has.
func (c *PasswordChecker) maxSlowHashes(v *meta.View) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.maxSlowIndex != v.Index() {
		c.maxSlow, c.maxSlowIndex = v.MaxSlowHashes(), v.Index()
	}
	return c.maxSlow
}

func (c *PasswordChecker) cacheKey(user, password string, hashes []meta.Password) (key passwordDigest) {
	h := hmac.New(sha256.New, c.secret[:])
	write := func(s string) {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(s))))
		h.Write([]byte(s))
	}
	write(user)
	write(password)
	for _, p := range hashes {
		write(p.Hash)
	}
	h.Sum(key[:0])
	return key
}

func (c *PasswordChecker) lookup(key passwordDigest) (meta.Password, bool) {
	c.mu.Lock()
	defer c.mu.Unlock()
	p, ok := c.cache.Get(key)
	if ok && p.Hash != "" {
		c.cache.Put(key, p) // refresh, so that wrong guesses do not evict a password in use
	}
	return p, ok
}

func (c *PasswordChecker) store(key passwordDigest, p meta.Password) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cache.Put(key, p)
}
