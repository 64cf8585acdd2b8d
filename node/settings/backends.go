package settings

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/auth/ldap"
	"warren/auth/web"
	"warren/internal/typed"
	"warren/node/certificate"
)

// AuthStep names the backend that authenticates a user, and the one that authorizes the user. If one
// name is empty, the other backend does both.
type AuthStep struct{ Authn, Authz string }

// Backend names, which are RabbitMQ's short names.
const (
	AuthInternal = "internal" // the cluster's own users
	AuthOAuth    = "oauth2"
	AuthHTTP     = "http"
	AuthLDAP     = "ldap"
	AuthCache    = "cache"
)

var supportedBackends = []string{AuthInternal, AuthOAuth, AuthHTTP, AuthLDAP, AuthCache}

// HTTPLogins configures the backend AuthHTTP.
type HTTPLogins struct {
	web.Config
	TLS certificate.Client
}

// LDAPLogins configures the backend AuthLDAP.
type LDAPLogins struct {
	ldap.Config
	TLS certificate.Client
}

// CachedLogins configures the backend AuthCache.
type CachedLogins struct {
	Backend  AuthStep
	TTL      time.Duration
	Refusals bool // also cache refused logins
}

// Complete returns s with both names set.
func (s AuthStep) Complete() AuthStep {
	return AuthStep{Authn: cmp.Or(s.Authn, s.Authz), Authz: cmp.Or(s.Authz, s.Authn)}
}

func (s AuthStep) uses(backend string) bool { return s.Authn == backend || s.Authz == backend }

// AuthSteps returns the complete steps of AuthBackends, or their default.
func (c *Config) AuthSteps() (out []AuthStep) {
	for _, s := range c.AuthBackends {
		out = append(out, s.Complete())
	}
	if len(out) == 0 {
		out = []AuthStep{{AuthInternal, AuthInternal}}
	}
	return out
}

// UsesBackend reports whether the configuration names a backend, directly or for the cache.
func (c *Config) UsesBackend(name string) bool {
	return c.CachedLogins.Backend.uses(name) || slices.ContainsFunc(c.AuthBackends, func(s AuthStep) bool { return s.uses(name) })
}

// UsesOwnUsers reports whether the cluster both authenticates and authorizes users, possibly through the cache.
func (c *Config) UsesOwnUsers() bool {
	internal, cache := AuthStep{AuthInternal, AuthInternal}, AuthStep{AuthCache, AuthCache}
	steps := c.AuthSteps()
	return slices.Contains(steps, internal) || slices.Contains(steps, cache) && c.CachedLogins.Backend.Complete() == internal
}

func (r *Reader) backendRows(c *Config) []Row {
	steps, cache := r.authStepValue(setBoth), &c.CachedLogins
	for i, s := range c.AuthSteps() {
		steps = steps.withStepLines(strconv.Itoa(i+1), s)
	}
	return slices.Concat([]Row{
		{Key: "auth_mechanisms.N", Value: listValue(r, "auth_mechanisms", &c.Mechanisms, parseMechanism), Effect: ForNewConnections, Unset: "`PLAIN` and `AMQPLAIN`", Example: "EXTERNAL",
			Text: "A SASL mechanism to offer: `PLAIN`, `AMQPLAIN`, `EXTERNAL`, or `ANONYMOUS`, which also needs `anonymous_login`. `EXTERNAL` logs in with a client certificate, and is offered only over TLS. If it is the only mechanism, STOMP clients cannot use passwords either."},
		{Key: "auth_backends.N", Value: steps, Unset: "only `internal`", Example: "http",
			Text: "A backend that authenticates and authorizes users: `internal`, `ldap`, `http`, `oauth2` (also `oauth`) or `cache`. Backends are tried in numerical order until one accepts the login. RabbitMQ's module names, such as `rabbit_auth_backend_http`, also work."},
		{Key: "auth_backends.N.authn", Value: r.authStepValue(setAuthn), Example: "http",
			Text: "The backend that authenticates, if a different one authorizes."},
		{Key: "auth_backends.N.authz", Value: r.authStepValue(setAuthz), Example: "http",
			Text: "The backend that provides the tags and permissions of the users that `auth_backends.N.authn` accepts."},
	}, printIf(cache.Backend != AuthStep{}, []Row{
		{Key: "auth_cache.cached_backend", Value: cachedStepValue(&cache.Backend, setBoth).withStepLines("", cache.Backend.Complete()), Example: "http",
			Text: "The backend whose responses the `cache` backend stores. Each node stores up to 20,000 responses. Responses of `internal` are never cached."},
		{Key: "auth_cache.cached_backend.authn", Value: cachedStepValue(&cache.Backend, setAuthn), Example: "http",
			Text: "The cached backend for authentication only."},
		{Key: "auth_cache.cached_backend.authz", Value: cachedStepValue(&cache.Backend, setAuthz), Example: "http",
			Text: "The cached backend for authorization only."},
		{Key: "auth_cache.cache_ttl", Value: milliseconds(&cache.TTL, natural(typed.Milliseconds)), Default: "15000", Example: "60000",
			Text: "How long each node caches a response, in milliseconds. A user who was locked out can still log in for this long."},
		{Key: "auth_cache.cache_refusals", Value: boolean(&cache.Refusals), Default: "false", Example: "true",
			Text: "Also caches refusals."},
	}))
}

func (r *Reader) httpBackendRows(h *HTTPLogins) []Row {
	return printIf(h.User != "", append([]Row{
		{Key: "auth_http.http_method", Value: choice(&h.Post, "get post", false, true), Default: "get", Example: "post",
			Text: "The request method: `get` or `post`. With `get`, the password is in the URL, which many servers log."},
		{Key: "auth_http.user_path", Value: text(&h.User), Example: "https://users.example.com/auth/user",
			Text: "The URL that authenticates users. Its parameters are `username` and, unless the client logs in with a certificate, `password`."},
		{Key: "auth_http.vhost_path", Value: text(&h.VHost).printIfSet(), Example: "https://users.example.com/auth/vhost",
			Text: "The URL that authorizes access to a vhost. Its parameters are `username`, `vhost`, `ip` and `tags`."},
		{Key: "auth_http.resource_path", Value: text(&h.Resource).printIfSet(), Example: "https://users.example.com/auth/resource",
			Text: "The URL that authorizes access to a queue or exchange. Its parameters are `username`, `vhost`, `resource` (`queue` or `exchange`), `name`, `permission` (`configure`, `write` or `read`) and `tags`."},
		{Key: "auth_http.topic_path", Value: text(&h.Topic).printIfSet(), Example: "https://users.example.com/auth/topic",
			Text: "The URL that authorizes a routing key on a topic exchange. Its parameters are `username`, `vhost`, `resource` (`topic`), `name` (the exchange), `permission`, `routing_key` and `tags`."},
		{Key: "auth_http.request_timeout", Value: milliseconds(&h.Timeout, positive(typed.Milliseconds)), Default: "15000", Example: "5000",
			Text: "The timeout for a response, in milliseconds. A login also has to finish within `handshake_timeout`, which leaves the backend 9 seconds by default."},
		{Key: "auth_http.connection_timeout", Value: milliseconds(&h.ConnectTimeout, positive(typed.Milliseconds)), Default: "15000", Example: "2000",
			Text: "The timeout for connecting, in milliseconds."},
	}, r.tlsClientRows("auth_http.ssl_options.", &h.TLS)...))
}

func setAuthn(s *AuthStep, backend string) { s.Authn = backend }
func setAuthz(s *AuthStep, backend string) { s.Authz = backend }
func setBoth(s *AuthStep, backend string)  { *s = AuthStep{backend, backend} }

// withStepLines prints a step, with a single key if both of its backends are the same.
func (v value) withStepLines(name string, s AuthStep) value {
	if s.Authn == s.Authz {
		return v.withLine(name, s.Authn)
	}
	return v.withLine(name+".authn", s.Authn).withLine(name+".authz", s.Authz)
}

// authStepValue returns the value for AuthBackends, which it sorts by the numbers in the keys. A later line may
// replace an unsupported backend, so only Check rejects one.
func (r *Reader) authStepValue(assign func(*AuthStep, string)) value {
	return namedSetter(nil, func(name, text string) error {
		s := r.steps[name]
		assign(&s, backendName(text))
		r.steps[name] = s
		r.putListEntry("auth_backends", name, name)
		r.config.AuthBackends = nil
		for _, name := range slices.SortedStableFunc(slices.Values(r.List("auth_backends")), compareNumericNames) {
			r.config.AuthBackends = append(r.config.AuthBackends, r.steps[name])
		}
		return nil
	}).withNameFilter(hasNoDot)
}

// compareNumericNames orders list entries by their numeric names. Other names come last.
func compareNumericNames(a, b string) int {
	number := func(name string) int {
		if n, err := strconv.Atoi(name); err == nil {
			return n
		}
		return math.MaxInt
	}
	return cmp.Compare(number(a), number(b))
}

func cachedStepValue(p *AuthStep, assign func(*AuthStep, string)) value {
	return setter(p, func(text string) error {
		name := backendName(text)
		if !slices.Contains(supportedBackends, name) || name == AuthCache {
			return fmt.Errorf("%q is not a backend that can be cached: use internal, oauth2, http or ldap", text)
		}
		assign(p, name)
		return nil
	})
}

// backendName returns the short name for an alternative name or a RabbitMQ module name.
func backendName(name string) string {
	if name == "oauth" {
		return AuthOAuth
	}
	return strings.TrimPrefix(name, "rabbit_auth_backend_")
}

func parseMechanism(v string) (string, error) {
	switch v {
	case "PLAIN", "AMQPLAIN", "EXTERNAL", "ANONYMOUS":
		return v, nil
	case "RABBIT-CR-DEMO":
		return "", errIgnored
	}
	return "", fmt.Errorf("%q must be PLAIN, AMQPLAIN, ANONYMOUS or EXTERNAL", v)
}
