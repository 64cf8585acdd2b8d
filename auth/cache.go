package auth

import (
	"context"
	"crypto/hmac"
	"crypto/rand"
	"crypto/sha256"
	"encoding/binary"
	"errors"
	"strconv"
	"sync"
	"time"

	"warren/internal/recent"
	"warren/mq"
)

// Denial is a backend's definite refusal, with its reason. Any other error from mq.Rights may be temporary.
type Denial string

func (d Denial) Error() string { return string(d) }

// cacheEntriesMax limits a Cache to a few megabytes.
const cacheEntriesMax = 20_000

// Uncached is implemented by a Backend whose results must never be cached. The internal backend implements
// it, because a deleted or changed user must be refused immediately.
type Uncached interface {
	Backend
	Uncached()
}

// Cache is a Backend that caches the results of a Step for a limited time.
type Cache struct {
	step          Step
	ttl           time.Duration
	cacheRefusals bool
	secret        [sha256.Size]byte // HMAC key for cache keys, which are derived from passwords

	mu      sync.Mutex
	entries recent.Map[cacheKey, cacheEntry] // guarded by mu
}

type cacheKey [sha256.Size]byte

type cacheEntry struct {
	user    mq.User
	err     error
	expires time.Time
}

// NewCache returns a Cache that keeps the results of s for ttl. Refusals are cached only if cacheRefusals is
// set.
func NewCache(s Step, ttl time.Duration, cacheRefusals bool) *Cache {
	c := &Cache{step: s, ttl: ttl, cacheRefusals: cacheRefusals, entries: recent.New[cacheKey, cacheEntry](cacheEntriesMax, ttl)}
	rand.Read(c.secret[:]) // never fails
	return c
}

// Login authenticates and authorizes a user, using cached results if possible.
func (c *Cache) Login(ctx context.Context, creds mq.Credentials) (mq.User, error) {
	user, err := c.lookupUser(c.step.Authn, "login", creds, func() (mq.User, error) { return c.step.Authn.Login(ctx, creds) })
	if err != nil || c.step.Authz == c.step.Authn {
		return user, err
	}
	return c.Authorize(ctx, user, creds)
}

// Authorize returns the user with the tags and rights from the authorization backend.
func (c *Cache) Authorize(ctx context.Context, user mq.User, creds mq.Credentials) (mq.User, error) {
	creds.User = user.Name
	return c.lookupUser(c.step.Authz, "authorize", creds, func() (mq.User, error) { return c.step.Authz.Authorize(ctx, user, creds) })
}

func (c *Cache) lookupUser(backend Backend, operation string, creds mq.Credentials, load func() (mq.User, error)) (mq.User, error) {
	if _, ok := backend.(Uncached); ok {
		return load()
	}
	key := c.keyFor(operation, creds.Mechanism, creds.User, creds.Password, strconv.FormatBool(creds.Loopback), creds.ClientID, creds.VHost)
	user, err := c.getOrLoad(key, load)
	if err != nil || user.Rights == nil {
		return user, err
	}
	if r, ok := user.Rights.(interface {
		From(address string) mq.Rights
	}); ok {
		user.Rights = r.From(creds.Address)
	}
	user.Rights = &cachedRights{Rights: user.Rights, cache: c, loginKey: string(key[:]), address: creds.Address}
	return user, nil
}

func (c *Cache) keyFor(parts ...string) (key cacheKey) {
	h := hmac.New(sha256.New, c.secret[:])
	for _, p := range parts {
		h.Write(binary.BigEndian.AppendUint64(nil, uint64(len(p))))
		h.Write([]byte(p))
	}
	h.Sum(key[:0])
	return key
}

// getOrLoad returns the cached result for key, or calls load and caches its result.
func (c *Cache) getOrLoad(key cacheKey, load func() (mq.User, error)) (mq.User, error) {
	now := time.Now()
	c.mu.Lock()
	entry, ok := c.entries.Get(key)
	c.mu.Unlock()
	if ok && now.Before(entry.expires) {
		return entry.user, entry.err
	}
	user, err := load()
	if err != nil && !(c.cacheRefusals && isRefusal(err)) {
		return user, err
	}
	entry = cacheEntry{user, err, now.Add(c.ttl)}
	if user.Rights != nil {
		if expires := user.Rights.Until(); !expires.IsZero() && expires.Before(entry.expires) {
			entry.expires = expires
		}
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	c.entries.Put(key, entry)
	return user, err
}

// isRefusal reports whether err is a definite refusal, rather than a failure of the backend.
func isRefusal(err error) bool {
	var denial Denial
	var mqErr *mq.Error
	return errors.As(err, &denial) || errors.As(err, &mqErr) && mqErr.Code == mq.AccessRefused
}

// cachedRights caches the permission checks of one login.
type cachedRights struct {
	mq.Rights
	cache             *Cache
	loginKey, address string
}

// Enter checks access to a vhost. The result is cached per client address.
func (r *cachedRights) Enter(vhost string) error {
	return r.cachedCheck(func() error { return r.Rights.Enter(vhost) }, "enter", r.address, vhost)
}

// Use checks access to a queue or an exchange.
func (r *cachedRights) Use(vhost, kind, name, permission string) error {
	return r.cachedCheck(func() error { return r.Rights.Use(vhost, kind, name, permission) }, "use", vhost, kind, name, permission)
}

// Route checks access to a routing key.
func (r *cachedRights) Route(vhost, exchange, key, permission string) error {
	return r.cachedCheck(func() error { return r.Rights.Route(vhost, exchange, key, permission) }, "route", vhost, exchange, key, permission)
}

func (r *cachedRights) cachedCheck(load func() error, parts ...string) error {
	_, err := r.cache.getOrLoad(r.cache.keyFor(append(parts, r.loginKey)...), func() (mq.User, error) { return mq.User{}, load() })
	return err
}
