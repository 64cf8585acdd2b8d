package node

import (
	"context"
	"errors"
	"fmt"
	"iter"
	"log/slog"

	"warren/auth"
	"warren/auth/ldap"
	"warren/auth/oauth"
	"warren/auth/web"
	"warren/fsm/meta"
	"warren/internal/wallclock"
	"warren/mq"
	"warren/node/settings"
)

// ownUsers authenticates the users that are stored in the cluster's metadata.
type ownUsers interface {
	Login(context.Context, mq.Credentials) (mq.User, error)
	LoopbackUsers() []string
	View() *meta.View
}

// internalBackend is the backend for ownUsers.
type internalBackend struct{ ownUsers }

// Authorize returns the internal user with the same name.
func (i internalBackend) Authorize(ctx context.Context, user mq.User, c mq.Credentials) (mq.User, error) {
	return i.Login(ctx, mq.Credentials{Mechanism: "EXTERNAL", User: user.Name, Loopback: c.Loopback})
}

// LimitedUsers implements auth.Restrictions.
func (i internalBackend) LimitedUsers() iter.Seq[string] {
	return func(yield func(string) bool) {
		v := i.View()
		for u := range v.Users() {
			if _, limited := v.Setting(meta.UserLimitsSetting(u.Name)); limited && !yield(u.Name) {
				return
			}
		}
	}
}

// Uncached implements auth.Uncached: this backend's responses are never cached.
func (internalBackend) Uncached() {}

var _ auth.Uncached = internalBackend{}

// loginBackends is the configured chain of authentication backends.
type loginBackends struct {
	*auth.Guard
	config   *settings.Config
	log      *slog.Logger
	byName   map[string]auth.Backend
	internal *internalBackend // see Attach
}

// newLoginBackends builds the backends configured in c.
func newLoginBackends(c *settings.Config, log *slog.Logger) (*loginBackends, error) {
	bs := &loginBackends{config: c, log: log, internal: &internalBackend{}}
	bs.byName = map[string]auth.Backend{settings.AuthInternal: bs.internal}
	var chain auth.Chain
	for _, s := range c.AuthSteps() {
		step, err := bs.buildStep(s)
		if err != nil {
			return nil, err
		}
		chain = append(chain, step)
	}
	bs.Guard = auth.NewGuard(chain)
	bs.Restrictions = bs.internal
	return bs, nil
}

func (bs *loginBackends) buildStep(s settings.AuthStep) (auth.Step, error) {
	authn, err := bs.backend(s.Authn)
	authz, err2 := bs.backend(s.Authz)
	return auth.Step{Name: s.Authn, Authn: authn, Authz: authz}, errors.Join(err, err2)
}

// backend returns the named backend, building it on first use.
func (bs *loginBackends) backend(name string) (auth.Backend, error) {
	if b, ok := bs.byName[name]; ok {
		return b, nil
	}
	b, err := bs.buildBackend(name)
	if err != nil {
		return nil, fmt.Errorf("authentication backend %s: %w", name, err)
	}
	bs.byName[name] = b
	return b, nil
}

func (bs *loginBackends) buildBackend(name string) (auth.Backend, error) {
	switch name {
	case settings.AuthOAuth:
		return oauth.New(bs.config.OAuth, bs.log)
	case settings.AuthHTTP:
		tlsConfig, err := bs.config.HTTPLogins.TLS.Config()
		return web.New(bs.config.HTTPLogins.Config, tlsConfig), err
	case settings.AuthLDAP:
		tlsConfig, err := bs.config.LDAPLogins.TLS.Config()
		return ldap.New(bs.config.LDAPLogins.Config, tlsConfig, bs.log), err
	case settings.AuthCache:
		c := &bs.config.CachedLogins
		step, err := bs.buildStep(c.Backend.Complete())
		return auth.NewCache(step, c.TTL, c.Refusals), err
	}
	return nil, errors.New("unknown backend")
}

// UseClock sets the time by which credentials expire. It must be called before the first login.
func (bs *loginBackends) UseClock(clock wallclock.Clock) {
	if tokens, ok := bs.byName[settings.AuthOAuth].(*oauth.Backend); ok {
		tokens.Clock = clock.LatestMs
	}
}

// Close closes the connections of the backends.
func (bs *loginBackends) Close() {
	for _, b := range bs.byName {
		if c, ok := b.(interface{ Close() }); ok {
			c.Close()
		}
	}
}

// Attach sets the users of the internal backend. It must be called before the first login.
func (bs *loginBackends) Attach(users ownUsers) { bs.internal.ownUsers = users }
