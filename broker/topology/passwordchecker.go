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
	maxCachedPasswords = 20_000 // that are remembered: some megabytes
	passwordCacheTTL   = 5 * time.Minute
)

// PasswordChecker compares passwords. Slow hashes take at most half of the processors at once, so that many
// clients who come together leave the others for messages.
//
// What came out of a slow comparison is remembered for a while: scrapers of the HTTP API log in
// with each request. An answer is under a MAC of the user's name, hashes and the password, so
// it says what is true for ever: that this password belongs to these hashes, or does not. Which
// hashes are the user's is looked up each time, and so no change has to reach what is remembered.
type PasswordChecker struct {
	verify func(p meta.Password, password string) bool // meta.Password.Is, or a test's
	nowMs  func() int64
	slots  chan struct{} // one for each slow comparison at work
	secret [sha256.Size]byte

	mu           sync.Mutex // guards what follows
	cache        recent.Map[passwordDigest, meta.Password]
	maxSlow      int    // slow hashes that a password is compared with,
	maxSlowIndex uint64 // as of this index of the metadata
}

type passwordDigest [sha256.Size]byte

// NewPasswordChecker returns a Checker that remembers nothing yet. nowMs tells which passwords have ended.
func NewPasswordChecker(nowMs func() int64) *PasswordChecker {
	c := &PasswordChecker{
		verify: meta.Password.Is,
		nowMs:  nowMs,
		slots:  make(chan struct{}, max(1, runtime.GOMAXPROCS(0)/2)),
		cache:  recent.New[passwordDigest, meta.Password](maxCachedPasswords, passwordCacheTTL),
	}
	rand.Read(c.secret[:]) // never fails
	return c
}

// stranger and dummySlowHash stand for users that there are not, or who have fewer hashes than others.
// No password is known that they are made of.
var (
	dummyHash     = meta.Password{Hash: base64.StdEncoding.EncodeToString(make([]byte, 36)), Algorithm: meta.HashSHA256}
	dummySlowHash = meta.Password{Hash: base64.StdEncoding.EncodeToString(make([]byte, 48)), Algorithm: meta.HashPBKDF2}
)

// Check returns the one of a user's passwords that password is; it has no hash if there is none. A
// refusal takes as long for a user that there is not as for any other, whatever hashes they have:
// it does not tell who there is. An error says that there was no time to find out.
func (c *PasswordChecker) Check(ctx context.Context, current meta.Current, user, password string) (meta.Password, error) {
	v := current.View()
	var slow []meta.Password
	if u := v.User(user); u != nil {
		for _, p := range v.Passwords(u, c.nowMs()) {
			switch {
			case p.Slow():
				slow = append(slow, p)
			case c.verify(p, password):
				return p, nil
			}
		}
	}
	if len(slow) == 0 {
		c.verify(dummyHash, password)
	}
	comparisons := max(c.maxSlowHashes(v), len(slow))
	if comparisons == 0 {
		return meta.Password{}, nil
	}
	key := c.cacheKey(user, password, slow)
	if p, ok := c.lookup(key); ok {
		return p, nil
	}
	select {
	case c.slots <- struct{}{}:
		defer func() { <-c.slots }()
	case <-ctx.Done():
		return meta.Password{}, fmt.Errorf("too many password checks are in progress: %w", ctx.Err())
	}
	if p, ok := c.lookup(key); ok { // others may have asked the same, and waited less
		return p, nil
	}
	for len(slow) < comparisons {
		slow = append(slow, dummySlowHash)
	}
	var found meta.Password
	for _, p := range slow {
		if c.verify(p, password) {
			found = p
			break
		}
	}
	c.store(key, found)
	return found, nil
}

// Good reports whether a password that Check has returned still is one of the user's.
func (c *PasswordChecker) Good(v *meta.View, u *meta.User, p meta.Password) bool {
	return slices.Contains(v.Passwords(u, c.nowMs()), p)
}

// maxSlowHashes is how many slow hashes the user has who has most of them.
func (c *PasswordChecker) maxSlowHashes(v *meta.View) int {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.maxSlowIndex != v.Index() {
		c.maxSlow, c.maxSlowIndex = v.SlowPasswords(), v.Index()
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
		c.cache.Put(key, p) // guesses do not have it forgotten while it is used
	}
	return p, ok
}

func (c *PasswordChecker) store(key passwordDigest, p meta.Password) {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.cache.Put(key, p)
}
