package ldap

import (
	"cmp"
	"errors"
	"fmt"
	"time"
)

// Config configures the directory servers, the mapping of usernames to entries, and the queries.
type Config struct {
	Servers []string // hosts, tried in order
	Port    int      // 0 selects 389, or 636 with UseSSL
	// UseSSL connects with TLS. StartTLS upgrades a plain connection before its first request.
	UseSSL, StartTLS bool
	// Timeout limits one request, including connecting.
	Timeout time.Duration
	// IdleTimeout is how long idle connections are kept. PoolSize is the maximum number of connections.
	IdleTimeout time.Duration
	PoolSize    int

	// UserDN is the pattern for a user's distinguished name. With Lookup, it is the pattern for the value to
	// search for.
	UserDN string
	// UserBind is the pattern for the name in a user's bind, if that differs from UserDN.
	UserBind string
	Lookup   Lookup
	// OtherBind is the identity for all requests other than password checks.
	OtherBind Bind
	// GroupBase is the search base of {in_group_nested, …}. If empty, Lookup.Base is used.
	GroupBase string

	VHost, Resource, Topic Query
	Tags                   Tags
}

// Lookup configures the search for a user's entry by an attribute. It is disabled if Attribute is empty.
type Lookup struct {
	Attribute, Base string
	Bind            Bind // the identity for the search
}

// Bind selects the identity for requests to the directory. The zero value binds as the user who logs in.
type Bind struct {
	Anonymous    bool
	DN, Password string // a service account
}

// bindsAsUser reports whether requests bind as the user who logs in.
func (b *Bind) bindsAsUser() bool { return !b.Anonymous && b.DN == "" }

func (b *Bind) identity() identity { return identity{b.DN, b.Password} }

func (c *Config) port() int {
	if c.UseSSL {
		return cmp.Or(c.Port, 636)
	}
	return cmp.Or(c.Port, 389)
}

func (c *Config) groupBase() string { return cmp.Or(c.GroupBase, c.Lookup.Base) }

// Validate returns all errors in c.
func (c *Config) Validate() error {
	var errs []error
	if len(c.Servers) == 0 {
		errs = append(errs, errors.New("auth_ldap.servers.1: must name a host"))
	}
	if c.UseSSL && c.StartTLS {
		errs = append(errs, errors.New("auth_ldap.use_ssl and use_starttls: enable only one of them"))
	}
	if c.Lookup.Attribute != "" && (!attributeName.MatchString(c.Lookup.Attribute) || c.Lookup.Base == "") {
		errs = append(errs, fmt.Errorf("auth_ldap.dn_lookup_attribute: requires dn_lookup_base and an attribute name such as uid, got %q", c.Lookup.Attribute))
	}
	for key, b := range map[string]*Bind{"other_bind": &c.OtherBind, "dn_lookup_bind": &c.Lookup.Bind} {
		if (b.DN == "") != (b.Password == "") {
			errs = append(errs, fmt.Errorf("auth_ldap.%s: needs both user_dn and password", key))
		}
	}
	for key, p := range map[string]string{"user_dn_pattern": c.UserDN, "user_bind_pattern": c.UserBind} {
		if err := pattern(p).checkVariables(); err != nil {
			errs = append(errs, fmt.Errorf("auth_ldap.%s: %w", key, err))
		}
	}
	return errors.Join(errs...)
}
