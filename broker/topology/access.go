package topology

import (
	"context"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"warren/fsm/meta"
	"warren/mq"
)

// Resource kinds, as they appear in access errors.
const (
	QueueResource    = "queue"
	exchangeResource = "exchange"
)

// loginTimeout is how long a login waits for current metadata. It is longer than an election, and short
// enough for the client to receive the error and try another node.
const loginTimeout = 3 * time.Second

// currentForLogin returns current metadata, waiting at most loginTimeout.
func currentForLogin(ctx context.Context, m Catalog) (meta.Current, error) {
	ctx, cancel := context.WithTimeout(ctx, loginTimeout)
	defer cancel()
	return m.Current(ctx)
}

// Login authenticates a client by password, or by the user name in its certificate. The loopbackUsers, such
// as guest with its well-known password, may connect only from localhost. As in RabbitMQ, all refusals look
// the same to the client. If current metadata is unavailable, the error is not a refusal, because the user
// may have been added, changed or deleted.
func Login(ctx context.Context, m Catalog, passwords *PasswordChecker, c mq.Credentials, loopbackUsers []string) (mq.User, error) {
	refuse := func(reason string) (mq.User, error) {
		return mq.User{}, mq.LoginRefused(c.Mechanism, reason)
	}
	if slices.Contains(loopbackUsers, c.User) && !c.Loopback {
		return refuse("the user can only log in from localhost (loopback_users)")
	}
	current, err := currentForLogin(ctx, m)
	if err != nil {
		return mq.User{}, err
	}
	u := current.View().User(c.User)
	var p meta.Password
	switch c.Mechanism {
	case "PLAIN", "AMQPLAIN": // checked for unknown users too, so that timing does not reveal which users exist
		if p, err = passwords.Check(ctx, current, c.User, c.Password); err != nil {
			return mq.User{}, err
		}
		if v := m.View(); u != nil && p.Hash != "" { // the password may have changed during a slow check
			u = v.User(c.User)
			if u != nil && !passwords.StillValid(v, u, p) {
				p = meta.Password{}
			}
		}
	case "EXTERNAL": // the certificate has been verified
	default:
		return refuse("unknown authentication mechanism")
	}
	switch {
	case u == nil:
		return refuse("the user does not exist")
	case p.Hash == "" && c.Mechanism != "EXTERNAL":
		return refuse("the password is wrong")
	}
	return mq.User{Name: u.Name, Tags: u.Tags, Hash: p.Hash, Index: current.View().Index()}, nil
}

// CheckVHost returns an error if the vhost does not exist or the user has no access to it.
func CheckVHost(ctx context.Context, m Catalog, user mq.User, vhost string) error {
	c, err := currentForLogin(ctx, m)
	if err != nil {
		return err
	}
	return checkVHost(c.View(), user, vhost)
}

// CheckLoginsPossible returns the error with which every login would fail for lack of current metadata, or nil.
func CheckLoginsPossible(ctx context.Context, m Catalog) error {
	_, err := currentForLogin(ctx, m)
	return err
}

func checkVHost(v *meta.View, user mq.User, vhost string) error {
	if v.VHost(vhost) == nil {
		return mq.Errorf(mq.NotAllowed, "vhost %s not found", vhost).WithCause(mq.VHostRefused)
	}
	refusal := mq.Errorf(mq.NotAllowed, "access to vhost '%s' refused for user '%s'", vhost, user.Name).WithCause(mq.VHostRefused)
	if user.Rights != nil {
		if err := user.Rights.Enter(vhost); err != nil {
			return refusal.Because("%s", err)
		}
		return nil
	}
	if v.Permission(user.Name, vhost) == nil {
		return refusal.Because("the user has no permissions in the vhost")
	}
	return nil
}

// Access checks one user's permissions in one vhost. It is safe for concurrent use. Permission changes take
// effect with the next View.
type Access struct {
	user, vhost  string
	clientID     string // empty unless the connection uses MQTT
	unrestricted bool   // allows everything, for operators
	grants       atomic.Pointer[grants]
	backend      atomic.Pointer[backendCache] // nil for internal users

	mu     sync.Mutex
	topics map[string]*topicGrant // by exchange; guarded by mu, at most maxTopicGrants
}

func newAccess(user mq.User, vhost string) *Access {
	a := &Access{user: user.Name, vhost: vhost, clientID: user.ClientID}
	a.Renew(user)
	return a
}

// Renew replaces the cached backend rights with the user's current ones.
func (a *Access) Renew(user mq.User) {
	if user.Rights == nil {
		a.backend.Store(nil)
		return
	}
	a.backend.Store(&backendCache{rights: user.Rights, tags: user.Tags})
}

// VHost returns the vhost to which the Access applies.
func (a *Access) VHost() string { return a.vhost }

// grants holds compiled permissions. They are valid while the permission record is unchanged.
type grants struct {
	index                  uint64 // index of the View in which permission was last looked up
	permission             *meta.Permission
	configure, write, read *pattern
}

func (a *Access) grantsAt(v *meta.View) *grants {
	old := a.grants.Load()
	if old != nil && old.index == v.Index() {
		return old
	}
	g := &grants{index: v.Index(), permission: v.Permission(a.user, a.vhost)}
	switch {
	case old != nil && old.permission == g.permission:
		g.configure, g.write, g.read = old.configure, old.write, old.read
	case g.permission == nil:
		g.configure, g.write, g.read = &pattern{}, &pattern{}, &pattern{}
	default:
		g.configure = newPattern(g.permission.Configure)
		g.write = newPattern(g.permission.Write)
		g.read = newPattern(g.permission.Read)
	}
	a.grants.Store(g)
	return g
}

// AllowPublish checks write permission on an exchange. v must have been loaded under the lease.
func (a *Access) AllowPublish(v *meta.View, exchange string) error {
	return a.check(a.grantsAt(v).write, "write", exchangeResource, exchange)
}

// AllowAppend checks write permission on a stream, for a publish that names the stream instead of an
// exchange. v must have been loaded under the lease.
func (a *Access) AllowAppend(v *meta.View, stream string) error {
	return a.check(a.grantsAt(v).write, "write", QueueResource, stream)
}

// AllowRenewal checks that the new login of a connected client has access to the vhost. It grants nothing
// new, so v may be stale.
func (a *Access) AllowRenewal(v *meta.View, user mq.User) error { return checkVHost(v, user, a.vhost) }

// AllowConsumer checks read permission for a running consumer. It grants nothing new, so v may be stale.
func (a *Access) AllowConsumer(v *meta.View, queue string) error {
	return a.check(a.grantsAt(v).read, "read", QueueResource, queue)
}

// Configure checks permission to create, change or delete a resource.
func (a *Access) Configure(c meta.Current, kind, name string) error {
	return a.check(a.grantsAt(c.View()).configure, "configure", kind, name)
}

// Write checks permission to send messages to a resource.
func (a *Access) Write(c meta.Current, kind, name string) error {
	return a.check(a.grantsAt(c.View()).write, "write", kind, name)
}

// Read checks permission to take messages from a resource.
func (a *Access) Read(c meta.Current, kind, name string) error {
	return a.check(a.grantsAt(c.View()).read, "read", kind, name)
}

// ReadExchange checks read permission on an exchange.
func (a *Access) ReadExchange(c meta.Current, name string) error {
	return a.Read(c, exchangeResource, name)
}

// Any checks that the user has at least one permission on a resource.
func (a *Access) Any(c meta.Current, kind, name string) error {
	return a.checkAny(c.View(), kind, name)
}

// Shows reports whether a resource is visible in the user's listings. It grants nothing, so v may be stale.
func (a *Access) Shows(v *meta.View, kind, name string) bool { return a.checkAny(v, kind, name) == nil }

func (a *Access) checkAny(v *meta.View, kind, name string) error {
	g := a.grantsAt(v)
	if a.check(g.write, "write", kind, name) == nil || a.check(g.read, "read", kind, name) == nil {
		return nil
	}
	return a.check(g.configure, "configure", kind, name)
}

// isKnownReadable reports whether Read allows a queue without a query to an authorization backend.
func (a *Access) isKnownReadable(c meta.Current, queue string) bool {
	if backend := a.backend.Load(); backend != nil {
		return backend.isCached(accessQuery{"read", QueueResource, queue, ""})
	}
	return a.Read(c, QueueResource, queue) == nil
}

func (a *Access) check(p *pattern, permission, kind, name string) error {
	if kind == exchangeResource && name == "" {
		name = "amq.default" // the default exchange's name in permissions
	}
	if a.unrestricted {
		return nil
	}
	var reason string
	if backend := a.backend.Load(); backend != nil {
		reason = backend.check(accessQuery{permission, kind, name, ""}, a.vhost)
	} else if !p.matches(name) {
		reason = p.denialReason(permission, name)
	}
	if reason == "" {
		return nil
	}
	return mq.Errorf(mq.AccessRefused, "%s access to %s '%s' in vhost '%s' refused for user '%s'",
		permission, kind, name, a.vhost, a.user).Because("%s", reason).About(name)
}

// maxCachedMatches limits the match results that a pattern caches.
const maxCachedMatches = 512

// maxCachedNameBytes is the longest name for which a permission is cached. No queue or exchange has a longer
// name, but stream protocol clients can send longer names.
const maxCachedNameBytes = 255

// pattern is a regular expression over names. It matches anywhere in a name,
// and the empty pattern matches the empty name only, as in RabbitMQ.
type pattern struct {
	matchAll bool
	text     string
	regexp   *meta.Pattern // nil matches nothing, unless matchAll is set

	mu    sync.RWMutex
	cache map[string]bool // guarded by mu, at most maxCachedMatches
}

func newPattern(s string) *pattern {
	switch s {
	case ".*", "^.*$", "^.*", ".*$":
		return &pattern{matchAll: true}
	case "":
		s = "^$"
	}
	re, _ := meta.CompilePattern(s) // an invalid pattern grants nothing
	return &pattern{text: s, regexp: re, cache: map[string]bool{}}
}

// denialReason explains why name does not match.
func (p *pattern) denialReason(permission, name string) string {
	if p.text == "" {
		return "the user has no permissions in the vhost"
	}
	return fmt.Sprintf("the user's %s permission is '%s', which does not match '%s'", permission, p.text, name)
}

func (p *pattern) matches(name string) bool {
	if p.matchAll || p.regexp == nil {
		return p.matchAll
	}
	p.mu.RLock()
	ok, known := p.cache[name]
	p.mu.RUnlock()
	if known {
		return ok
	}
	if ok = p.regexp.MatchString(name); len(name) > maxCachedNameBytes {
		return ok
	}
	p.mu.Lock()
	if len(p.cache) >= maxCachedMatches {
		clear(p.cache)
	}
	p.cache[name] = ok
	p.mu.Unlock()
	return ok
}
