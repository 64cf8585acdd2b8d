package oauth

import (
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"warren/internal/safetext"
)

// Options say whose tokens count, and what for.
type Options struct {
	// Servers are what tokens may be for: names of this cluster. The first one is usual, and
	// others have from it what they do not say themselves.
	Servers []Server
	// Providers sign tokens. The first one is usual.
	Providers []Provider
	// SignIn is for the page.
	SignIn SignInOptions
}

// Server is what tokens may be for: a resource server in the words of OAuth.
type Server struct {
	ID string // the audience of its tokens
	// Type selects the entries of a token's authorization_details that count. Empty selects none.
	Type string
	// Provider is the name of the one who signs for it. Empty is the usual one.
	Provider string
	// Prefix begins its scopes. Nil is ID and a dot.
	Prefix *string
	// AnyAudience takes tokens for others, too. Nil is no.
	AnyAudience *bool
	// AdditionalScopes are claims that hold scopes besides "scope", with spaces between them.
	AdditionalScopes string
	// Names are claims that say who the user is. The first one that a token has counts.
	Names []string
	// Aliases are scopes by the names that tokens have for them.
	Aliases map[string][]string
}

// prefix begins the scopes of s.
func (s *Server) prefix() string {
	if s.Prefix == nil {
		return s.ID + "."
	}
	return *s.Prefix
}

// Provider signs tokens.
type Provider struct {
	Name string
	// Issuer is its address. What it says of itself is asked for there, at DiscoveryPath and
	// with DiscoveryQuery.
	Issuer         string
	DiscoveryPath  string
	DiscoveryQuery url.Values
	// VerifyIssuer refuses tokens that do not name this provider as their issuer. Nil is what the
	// first provider says, or else no.
	VerifyIssuer *bool
	// KeysURI is where its keys are, if it is not to be asked.
	KeysURI string
	// AuthorizationEndpoint and TokenEndpoint are where operators log in, likewise.
	AuthorizationEndpoint, TokenEndpoint string
	// KeyFiles are public keys in PEM, by their names. DefaultKey is the name of the one for
	// tokens that name none.
	KeyFiles   map[string]string
	DefaultKey string
	// Algorithms are those that tokens may be signed with. Default: all that are safe.
	Algorithms []string
	// CAFile vouches for the certificate of its HTTPS. Default: the system's authorities.
	CAFile string
	// Depth is how many certificates may stand between that one and its authority's. Nil is any number.
	Depth *int
	// Unverified takes any certificate.
	Unverified bool
}

// discoveryPath is where a provider tells of itself (OpenID Connect Discovery 1.0, section 4).
const discoveryPath = ".well-known/openid-configuration"

// discoveryURL is where p tells of itself.
func (p *Provider) discoveryURL() string {
	path := p.DiscoveryPath
	if path == "" {
		path = discoveryPath
	}
	address := strings.TrimSuffix(p.Issuer, "/") + "/" + strings.TrimPrefix(path, "/")
	if len(p.DiscoveryQuery) > 0 {
		address += "?" + p.DiscoveryQuery.Encode()
	}
	return address
}

// Validate says what is wrong with options, but for what is in files.
func (o Options) Validate() error {
	if err := o.normalize(); err != nil {
		return err
	}
	if o.SignIn.Enabled {
		_, err := o.SignIn.resolveProvider(o.provider(o.Servers[0].Provider))
		return err
	}
	return nil
}

// normalize checks options, and completes each server with what the first one says.
func (o *Options) normalize() error {
	o.Servers = slices.Clone(o.Servers)
	o.Providers = slices.Clone(o.Providers)
	for i := range o.Providers {
		if p := &o.Providers[i]; p.VerifyIssuer == nil {
			p.VerifyIssuer = o.Providers[0].VerifyIssuer
		}
	}
	if len(o.Providers) > 1 && o.Providers[0].hasNoKeySource() { // all have names
		o.Providers = o.Providers[1:]
	}
	if len(o.Servers) == 0 || o.Servers[0].ID == "" && len(o.Servers) == 1 {
		return errors.New("auth_oauth2.resource_server_id is not set: set it to the audience of the tokens for this cluster")
	}
	if len(o.Providers) == 0 {
		return errors.New("no signing keys are configured: set auth_oauth2.issuer, .jwks_uri or .signing_keys.ID")
	}
	for i := range o.Providers {
		if err := o.Providers[i].validate(); err != nil {
			return err
		}
	}
	defaults := &o.Servers[0]
	for i := range o.Servers {
		s := &o.Servers[i]
		s.inherit(defaults)
		if o.provider(s.Provider) == nil {
			return fmt.Errorf("auth_oauth2: unknown provider %q, referenced by %q", s.Provider, s.ID)
		}
	}
	if defaults.ID == "" { // it only has what others do not say
		o.Servers = o.Servers[1:]
	}
	return nil
}

func (s *Server) inherit(defaults *Server) {
	if s.Provider == "" {
		s.Provider = defaults.Provider
	}
	if s.Type == "" {
		s.Type = defaults.Type
	}
	if s.Prefix == nil {
		s.Prefix = defaults.Prefix
	}
	if s.AnyAudience == nil {
		s.AnyAudience = defaults.AnyAudience
	}
	if s.AdditionalScopes == "" {
		s.AdditionalScopes = defaults.AdditionalScopes
	}
	if s.Names == nil {
		s.Names = defaults.Names
	}
	if s.Aliases == nil {
		s.Aliases = defaults.Aliases
	}
}

// provider finds a provider by its name.
func (o *Options) provider(name string) *Provider {
	if name == "" {
		return &o.Providers[0]
	}
	if i := slices.IndexFunc(o.Providers, func(p Provider) bool { return p.Name == name }); i >= 0 {
		return &o.Providers[i]
	}
	return nil
}

// hasNoKeySource reports whether nobody has said where the keys of p are.
func (p *Provider) hasNoKeySource() bool {
	return p.Issuer == "" && p.KeysURI == "" && len(p.KeyFiles) == 0
}

func (p *Provider) verifiesIssuer() bool { return p.VerifyIssuer != nil && *p.VerifyIssuer }

func (p *Provider) validate() error {
	if p.hasNoKeySource() && p.Name == "" {
		return errors.New("no signing keys are configured: set auth_oauth2.issuer, .jwks_uri or .signing_keys.ID")
	}
	if p.hasNoKeySource() {
		return fmt.Errorf("auth_oauth2: the provider %q needs an issuer, a jwks_uri or signing_keys", p.Name)
	}
	for _, address := range []string{p.Issuer, p.KeysURI} {
		if address != "" {
			if err := checkSecureURL(address); err != nil {
				return fmt.Errorf("auth_oauth2: %w", err)
			}
		}
	}
	if p.verifiesIssuer() && p.Issuer == "" {
		return fmt.Errorf("auth_oauth2.verify_issuer: the provider of %s has no issuer to compare with", p.displayName())
	}
	if _, ok := p.KeyFiles[p.DefaultKey]; !ok && p.DefaultKey != "" && p.Issuer == "" && p.KeysURI == "" {
		return fmt.Errorf("auth_oauth2.default_key: there is no key %q among signing_keys", p.DefaultKey)
	}
	return nil
}

// checkSecureURL refuses an address that anybody on the way could answer for.
func checkSecureURL(address string) error {
	u, err := url.Parse(address)
	if err != nil || u.Host == "" {
		return fmt.Errorf("%q is not a URL such as https://example.com", safetext.URL(address))
	}
	ip := net.ParseIP(u.Hostname())
	if loopback := u.Hostname() == "localhost" || ip != nil && ip.IsLoopback(); u.Scheme != "https" && !(u.Scheme == "http" && loopback) {
		return fmt.Errorf("%q must begin with https://, unless the host is a loopback address", safetext.URL(address))
	}
	return nil
}
