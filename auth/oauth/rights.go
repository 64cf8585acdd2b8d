package oauth

import (
	"fmt"
	"strings"
	"time"
)

// rights implements mq.Rights with the scopes of a token.
type rights struct {
	scopes    []scope
	tags      []string
	rawScopes []string // the unparsed scopes, for error messages
	prefix    string
	syntax    syntax
	expiry    time.Time
}

func newRights(tokenClaims claims, s *Server) (*rights, error) {
	rawScopes, err := tokenClaims.scopes(s)
	if err != nil {
		return nil, err
	}
	r := &rights{rawScopes: rawScopes, prefix: s.prefix(), syntax: s.syntax()}
	if r.expiry, err = tokenClaims.timestamp("exp"); err != nil {
		return nil, err
	}
	for _, text := range rawScopes {
		if tag, ok := strings.CutPrefix(text, tagPrefix); ok {
			r.tags = append(r.tags, tag)
		} else if text, ok := expandClaims(text, tokenClaims, r.syntax); ok {
			if scope, ok := parseScope(text); ok {
				r.scopes = append(r.scopes, scope)
			}
		}
	}
	return r, nil
}

// Until returns the token's expiry time.
func (r *rights) Until() time.Time { return r.expiry }

// Enter allows access to a vhost if any scope matches it.
func (r *rights) Enter(vhost string) error {
	for _, s := range r.scopes {
		if r.syntax.matches(s.vhost, vhost, vhost) {
			return nil
		}
	}
	return r.missingScopeError("read:%s/"+r.syntax.anything(), vhost)
}

// Use allows access to a queue or an exchange if a scope matches the permission, vhost and name. The scope's
// routing key is ignored.
func (r *rights) Use(vhost, _, name, permission string) error {
	for _, s := range r.scopes {
		if s.permission == permission && r.syntax.matches(s.vhost, vhost, vhost) && r.syntax.matches(s.name, name, vhost) {
			return nil
		}
	}
	return r.missingScopeError(permission+":%s/%s", vhost, name)
}

// Route allows access to a routing key if a scope matches the permission, vhost, exchange and key. As in
// RabbitMQ, a scope without a routing key does not match.
func (r *rights) Route(vhost, exchange, key, permission string) error {
	for _, s := range r.scopes {
		if s.permission == permission && s.hasKey && r.syntax.matches(s.vhost, vhost, vhost) && r.syntax.matches(s.name, exchange, vhost) && r.syntax.matches(s.key, key, vhost) {
			return nil
		}
	}
	return r.missingScopeError(permission+":%s/%s/%s", vhost, exchange, key)
}

// missingScopeError returns an error that names a sufficient scope and lists the token's scopes.
func (r *rights) missingScopeError(form string, names ...any) error {
	for i, name := range names {
		names[i] = r.syntax.quote(name.(string))
	}
	return fmt.Errorf("the token has no scope that matches %q; its scopes with the prefix %q are: %s", r.prefix+fmt.Sprintf(form, names...), r.prefix, quoteNames(r.rawScopes))
}
