package oauth

import (
	"fmt"
	"net/url"
	"strings"
	"time"
)

// rights are what the scopes of a token grant.
type rights struct {
	scopes    []scope
	tags      []string
	rawScopes []string // the scopes as the token has them, for refusals
	prefix    string
	until     time.Time
}

func newRights(tokenClaims claims, s *Server) (*rights, error) {
	rawScopes, err := tokenClaims.scopes(s)
	if err != nil {
		return nil, err
	}
	r := &rights{rawScopes: rawScopes, prefix: s.prefix()}
	if r.until, err = tokenClaims.time("exp"); err != nil {
		return nil, err
	}
	for _, text := range rawScopes {
		if tag, ok := strings.CutPrefix(text, tagPrefix); ok {
			r.tags = append(r.tags, tag)
		} else if text, ok := expandClaims(text, tokenClaims); ok {
			if scope, ok := parseScope(text); ok {
				r.scopes = append(r.scopes, scope)
			}
		}
	}
	return r, nil
}

// Until is when the token ends.
func (r *rights) Until() time.Time { return r.until }

// Enter wants any permission in a vhost.
func (r *rights) Enter(vhost string) error {
	for _, s := range r.scopes {
		if s.vhost.matches(vhost, vhost) {
			return nil
		}
	}
	return r.missingScopeError("read:%s/*", vhost)
}

// Use wants a scope with two parts or three.
func (r *rights) Use(vhost, _, name, permission string) error {
	for _, s := range r.scopes {
		if s.permission == permission && s.vhost.matches(vhost, vhost) && s.name.matches(name, vhost) {
			return nil
		}
	}
	return r.missingScopeError(permission+":%s/%s", vhost, name)
}

// Route wants a scope with three parts, as in RabbitMQ.
func (r *rights) Route(vhost, exchange, key, permission string) error {
	for _, s := range r.scopes {
		if s.permission == permission && s.keyed && s.vhost.matches(vhost, vhost) && s.name.matches(exchange, vhost) && s.key.matches(key, vhost) {
			return nil
		}
	}
	return r.missingScopeError(permission+":%s/%s/%s", vhost, exchange, key)
}

// missingScopeError names a scope that would do, and those that there are.
func (r *rights) missingScopeError(form string, names ...any) error {
	for i, name := range names {
		names[i] = url.QueryEscape(name.(string))
	}
	return fmt.Errorf("the token has no scope that matches %q; its scopes with the prefix %q are: %s", r.prefix+fmt.Sprintf(form, names...), r.prefix, quoteNames(r.rawScopes))
}
