package oauth

import (
	"cmp"
	"errors"
	"fmt"
	"net"
	"net/url"
	"slices"
	"strings"

	"warren/internal/safetext"
)

// Options configures the trusted issuers and audiences.
type Options struct {
	// Servers are the resource servers (audiences) of this cluster. The first is the default, from which the
	// others inherit unset fields.
	Servers []Server
	// Providers sign tokens. The first is the default.
	Providers []Provider
	// SignIn configures single sign-on for the web UI.
	SignIn SignInOptions
}

// Server is an OAuth resource server.
type Server struct {
	ID string // the audience of its tokens
	// Type selects the entries of a token's authorization_details that apply. Empty selects none.
	Type string
	// Provider names the provider that signs its tokens. Empty selects the default.
	Provider string
	// Prefix is the prefix of its scopes. Nil means ID followed by a dot.
	Prefix *string
	// AnyAudience also accepts tokens for other audiences. Nil means false.
	AnyAudience *bool
	// RegexpScopes makes the patterns of scopes regular expressions. Nil means false.
	RegexpScopes *bool
	// AdditionalScopes is a space-separated list of claims that hold scopes in addition to "scope".
	AdditionalScopes string
	// Names lists the claims that may hold the username, in order of preference.
	Names []string
	// Aliases maps a name in a token to the scopes that it represents.
	Aliases map[string][]string
}

func (s *Server) prefix() string {
	if s.Prefix == nil {
		return s.ID + "."
	}
	return *s.Prefix
}

// Provider is an identity provider that signs tokens.
type Provider struct {
	Name string
	// Issuer is the provider's URL. The discovery document is fetched from there, with DiscoveryPath and
	// DiscoveryQuery.
	Issuer         string
	DiscoveryPath  string
	DiscoveryQuery url.Values
	// VerifyIssuer rejects tokens that do not name this provider as their issuer. Nil inherits the first
	// provider's setting, which defaults to false.
	VerifyIssuer *bool
	// VerifyDiscoveredIssuer refuses a discovery document of another issuer, and AllowDiscoveredHTTP accepts one with
	// endpoints without TLS. They are inherited like VerifyIssuer.
	VerifyDiscoveredIssuer, AllowDiscoveredHTTP *bool
	// KeysURI is the URL of the key set. If empty, it is discovered.
	KeysURI string
	// AuthorizationEndpoint and TokenEndpoint override the discovered endpoints for single sign-on.
	AuthorizationEndpoint, TokenEndpoint string
	// KeyFiles maps key IDs to files with PEM public keys. DefaultKey is the ID for tokens that specify none.
	KeyFiles   map[string]string
	DefaultKey string
	// Algorithms lists the allowed signature algorithms. The default is all supported ones.
	Algorithms []string
	// CAFile holds the CA certificates for the provider's HTTPS. The default is the system's.
	CAFile string
	// Depth is the maximum number of intermediate certificates. Nil means no limit.
	Depth *int
	// Unverified disables certificate verification.
	Unverified bool
}

// discoveryPath is the default path of the discovery document (OpenID Connect Discovery 1.0, section 4).
const discoveryPath = ".well-known/openid-configuration"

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

// Validate checks the options, without reading any files.
func (o Options) Validate() error {
	if err := o.normalize(); err != nil {
		return err
	}
	if o.SignIn.Enabled {
		_, err := o.SignIn.resolveProvider(o.findProvider(o.Servers[0].Provider))
		return err
	}
	return nil
}

// normalize validates the options, and fills each server's unset fields from the first server.
func (o *Options) normalize() error {
	o.Servers = slices.Clone(o.Servers)
	o.Providers = slices.Clone(o.Providers)
	for i := range o.Providers {
		p, first := &o.Providers[i], &o.Providers[0]
		p.VerifyIssuer = cmp.Or(p.VerifyIssuer, first.VerifyIssuer)
		p.VerifyDiscoveredIssuer = cmp.Or(p.VerifyDiscoveredIssuer, first.VerifyDiscoveredIssuer)
		p.AllowDiscoveredHTTP = cmp.Or(p.AllowDiscoveredHTTP, first.AllowDiscoveredHTTP)
	}
	if len(o.Providers) > 1 && o.Providers[0].hasNoKeySource() { // only named providers are configured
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
		s.inheritDefaults(defaults)
		if o.findProvider(s.Provider) == nil {
			return fmt.Errorf("auth_oauth2: unknown provider %q, referenced by %q", s.Provider, s.ID)
		}
	}
	if defaults.ID == "" { // a first server without an ID only supplies defaults
		o.Servers = o.Servers[1:]
	}
	return nil
}

func (s *Server) inheritDefaults(defaults *Server) {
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
	if s.RegexpScopes == nil {
		s.RegexpScopes = defaults.RegexpScopes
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

// findProvider returns the named provider, the default if name is empty, or nil.
func (o *Options) findProvider(name string) *Provider {
	if name == "" {
		return &o.Providers[0]
	}
	if i := slices.IndexFunc(o.Providers, func(p Provider) bool { return p.Name == name }); i >= 0 {
		return &o.Providers[i]
	}
	return nil
}

func (p *Provider) hasNoKeySource() bool {
	return p.Issuer == "" && p.KeysURI == "" && len(p.KeyFiles) == 0
}

func (p *Provider) verifiesIssuer() bool { return isSet(p.VerifyIssuer) }

func isSet(option *bool) bool { return option != nil && *option }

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

// checkSecureURL rejects a URL that is open to interception: it requires HTTPS, except on loopback.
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
