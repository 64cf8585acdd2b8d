package settings

import (
	"errors"
	"maps"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"warren/auth/oauth"
)

const oauthPrefix = "auth_oauth2."

// IgnoredOAuthOptions are RabbitMQ's keys under auth_oauth2 that have no effect.
var IgnoredOAuthOptions = strings.Fields(`opaque_token_signing_key introspection_endpoint introspection_client_id
	introspection_client_secret introspection_client_auth_method proxy https.hostname_verification
	https.fail_if_no_peer_cert end_session_endpoint`)

// oauthRows returns the OAuth 2 rows. The top-level resource server and provider come first in their slices.
func (r *Reader) oauthRows(o *oauth.Options) []Row {
	ensureTopLevel := func() {
		if len(o.Servers) == 0 {
			o.Servers, o.Providers = make([]oauth.Server, 1), make([]oauth.Provider, 1)
		}
	}
	servers := collection[oauth.Server]{
		elements: o.Servers[min(1, len(o.Servers)):], accepts: hasNoDot, rows: r.namedServerRows,
		nameOf: func(i int) string { return strconv.Itoa(i + 1) },
		find: func(name string) *oauth.Server {
			ensureTopLevel()
			return elementAt(&o.Servers, 1+r.putListEntry(oauthPrefix+"resource_servers", name, ""), oauth.Server{ID: name})
		},
	}
	providers := collection[oauth.Provider]{
		elements: o.Providers[min(1, len(o.Providers)):], accepts: hasNoDot, rows: r.providerRows,
		nameOf: func(i int) string { return o.Providers[i+1].Name },
		find: func(name string) *oauth.Provider {
			ensureTopLevel()
			return elementAt(&o.Providers, 1+r.putListEntry(oauthPrefix+"oauth_providers", name, ""), oauth.Provider{Name: name})
		},
	}
	return slices.Concat(
		withPrefix(oauthPrefix, firstElementRows(&o.Servers, ensureTopLevel, r.topLevelServerRows)), servers.rowsWithPrefix(oauthPrefix+"resource_servers.NAME."),
		withPrefix(oauthPrefix, firstElementRows(&o.Providers, ensureTopLevel, r.providerRows)), providers.rowsWithPrefix(oauthPrefix+"oauth_providers.NAME."),
		printIf(o.SignIn.Enabled, signInRows(&o.SignIn)))
}

// elementAt returns the element at an index. It appends newElement if the index is the slice's length.
func elementAt[T any](p *[]T, index int, newElement T) *T {
	if index == len(*p) {
		*p = append(*p, newElement)
	}
	return &(*p)[index]
}

// topLevelServerRows returns the rows of the top-level resource server. It also accepts the keys "id" and
// "oauth_provider_id" of namedServerRows, which in turn accepts the top-level names of these two keys.
func (r *Reader) topLevelServerRows(s *oauth.Server) []Row {
	return append([]Row{
		{Key: "resource_server_id", Value: text(&s.ID).printIfSet(), Example: "rabbitmq",
			Text: "The audience (`aud`) that tokens for this cluster must have."},
		{Key: "default_oauth_provider", Value: text(&s.Provider).printIfSet(), Example: "main",
			Text: "The provider under `auth_oauth2.oauth_providers` for the audiences that name no provider."},
		{Key: "id", Value: text(&s.ID).neverPrint()},
		{Key: "oauth_provider_id", Value: text(&s.Provider).neverPrint()},
	}, r.serverRows(s)...)
}

func (r *Reader) namedServerRows(s *oauth.Server) []Row {
	return append([]Row{
		{Key: "id", Value: text(&s.ID).printIfSet(), Unset: "the `NAME` in the key", Example: "billing",
			Text: "An additional audience."},
		{Key: "oauth_provider_id", Value: text(&s.Provider).printIfSet(), Example: "main",
			Text: "The provider that signs the tokens for this audience."},
		{Key: "resource_server_id", Value: text(&s.ID).neverPrint()},
		{Key: "default_oauth_provider", Value: text(&s.Provider).neverPrint()},
	}, r.serverRows(s)...)
}

func (r *Reader) serverRows(s *oauth.Server) []Row {
	aliases := r.aliasPartValue(s, "alias")
	for i, name := range slices.Sorted(maps.Keys(s.Aliases)) {
		aliases = aliases.withLine(strconv.Itoa(i+1)+".alias", name).withLine(strconv.Itoa(i+1)+".scope", strings.Join(s.Aliases[name], " "))
	}
	return []Row{
		{Key: "resource_server_type", Value: text(&s.Type).printIfSet(), Example: "rabbitmq",
			Text: "The type of the entries in the `authorization_details` claim that grant permissions (RFC 9396)."},
		{Key: "scope_prefix", Value: optionalValue(&s.Prefix, text), Unset: "the audience and a dot", Example: "warren.",
			Text: "The prefix of the scopes that apply to this cluster. `''` means no prefix."},
		{Key: "scope_pattern_syntax", Value: optionalValue(&s.RegexpScopes, func(p *bool) value { return choice(p, "wildcard regex", false, true) }), Unset: "`wildcard`", Example: "regex",
			Text: "With `regex`, the vhost, the name and the routing key of a scope are regular expressions, each of which must match a whole name."},
		{Key: "verify_aud", Value: optionalValue(&s.AnyAudience, negatedBool), Unset: "enabled", Example: "false",
			Text: "`false` also accepts tokens that were issued for other audiences."},
		{Key: "additional_scopes_key", Value: text(&s.AdditionalScopes).printIfSet(), Example: "realm_access.roles",
			Text: "Claims that contain additional scopes, separated by spaces. A dot selects a nested claim."},
		{Key: "preferred_username_claims.N", Value: listValue(r, oauthPrefix+s.ID+".preferred_username_claims", &s.Names, parseText), Example: "email",
			Text: "A claim that contains the user name. These claims are tried in order, followed by `sub` and `client_id`."},
		{Key: "scope_aliases.N.alias", Value: aliases, Example: "api://admin",
			Text: "The name of an alias that cannot be written as part of a key."},
		{Key: "scope_aliases.N.scope", Value: r.aliasPartValue(s, "scope"), Example: "rabbitmq.tag:administrator",
			Text: "The scopes of the alias with the same number."},
		{Key: "scope_aliases.NAME", Value: mapValue(&s.Aliases, scopesValue).neverPrint(), Example: "rabbitmq.tag:monitoring rabbitmq.read:*/*",
			Text: "The scopes that a token gets if it has the scope or role `NAME`."},
		{Key: "OPTION", Value: ignoreOptions(IgnoredOAuthOptions)},
	}
}

func (r *Reader) providerRows(p *oauth.Provider) []Row {
	verify := choice(&p.Unverified, "verify_peer verify_none", false, true)
	return []Row{
		{Key: "issuer", Value: text(&p.Issuer).printIfSet(), Example: "https://id.example.com/realms/main",
			Text: "The URL of the identity provider. The node finds the signing keys through the provider's discovery document."},
		{Key: "verify_issuer", Value: optionalValue(&p.VerifyIssuer, boolean), Unset: "disabled", Example: "true",
			Text: "`true` accepts only tokens whose `iss` claim names this provider. Enable it if the provider signs the tokens of other tenants with the same keys."},
		{Key: "discovery.verify_issuer", Value: optionalValue(&p.VerifyDiscoveredIssuer, boolean), Unset: "disabled", Example: "true",
			Text: "`true` refuses a discovery document that names another issuer than the configured one."},
		{Key: "discovery.verify_https_endpoints", Value: optionalValue(&p.AllowDiscoveredHTTP, negatedBool), Unset: "enabled", Example: "false",
			Text: "`false` accepts a discovery document with `http://` endpoints on other hosts. An attacker on the network can then forge tokens."},
		{Key: "discovery_endpoint_path", Value: text(&p.DiscoveryPath).printIfSet(), Unset: "the path `/.well-known/openid-configuration`", Example: "/discovery",
			Text: "The path of the discovery document, relative to the issuer."},
		{Key: "discovery_endpoint_params.NAME", Value: urlQueryValue(&p.DiscoveryQuery), Example: "my-app",
			Text: "A query parameter for the discovery request."},
		{Key: "jwks_uri", Aliases: "jwks_url", Value: text(&p.KeysURI).printIfSet(), Unset: "from the discovery document", Example: "https://id.example.com/keys",
			Text: "The URL of the provider's signing keys."},
		{Key: "authorization_endpoint", Value: text(&p.AuthorizationEndpoint).printIfSet(), Unset: "from the discovery document", Example: "https://id.example.com/authorize",
			Text: "The URL of the provider's login page, for the web UI."},
		{Key: "token_endpoint", Value: text(&p.TokenEndpoint).printIfSet(), Unset: "from the discovery document", Example: "https://id.example.com/token",
			Text: "The URL at which the node obtains tokens for the web UI."},
		{Key: "signing_keys.ID", Value: mapValue(&p.KeyFiles, func(file *string) value { return text(file).printIfSet() }), Example: "/etc/warren/signing.pem",
			Text: "A PEM file with the public key that has this key ID."},
		{Key: "default_key", Value: text(&p.DefaultKey).printIfSet(), Example: "key1",
			Text: "The key ID for tokens that name none."},
		{Key: "algorithms.N", Value: listValue(r, oauthPrefix+p.Name+".algorithms", &p.Algorithms, r.parseAlgorithm), Unset: "all supported algorithms", Example: "RS256",
			Text: "An allowed signature algorithm: `RS256`, `RS384`, `RS512`, their `PS` and `ES` counterparts, or `EdDSA`. Tokens signed with a shared secret (`HS256`) are always refused."},
		{Key: "https.cacertfile", Value: text(&p.CAFile).printIfSet(), Unset: "the system's CAs", Example: "/etc/warren/ca.pem",
			Text: "The CA certificates that verify the provider."},
		{Key: "https.depth", Value: optionalValue(&p.Depth, func(depth *int) value { return integer(depth, 8) }), Unset: "no limit", Example: "2",
			Text: "The maximum number of intermediate certificates between the provider's certificate and its CA."},
		{Key: "https.verify", Aliases: "https.peer_verification", Value: verify.neverPrint(), Default: "verify_peer", Example: "verify_none",
			Text: "`verify_none` accepts any certificate from the provider."},
		{Key: "https.peer_verification", Value: verify.printIfSet()}, // the printed name
		{Key: "OPTION", Value: ignoreOptions(IgnoredOAuthOptions)},
	}
}

// signInRows returns the rows for the web UI's login through the provider.
func signInRows(s *oauth.SignInOptions) []Row {
	return []Row{
		{Key: "management.oauth_enabled", Value: boolean(&s.Enabled), Default: "false", Example: "true",
			Text: "Adds a button to the web UI's login form that logs in through the provider."},
		{Key: "management.oauth_client_id", Value: text(&s.ClientID).printIfSet(), Example: "warren-ui",
			Text: "The web UI's client ID at the provider."},
		{Key: "management.oauth_client_secret", Value: text(&s.ClientSecret).secret().printIfSet(), Example: "s3cret",
			Text: "The web UI's client secret, if the provider requires one."},
		{Key: "management.oauth_scopes", Value: text(&s.Scopes).printIfSet(), Unset: "`openid` and `profile`", Example: "openid profile offline_access",
			Text: "The scopes that the web UI requests, separated by spaces."},
		{Key: "management.oauth_provider_url", Value: text(&s.Provider).printIfSet(), Unset: "the issuer", Example: "https://login.example.com",
			Text: "The URL of the provider for web UI logins."},
		{Key: "management.oauth_disable_basic_auth", Value: negatedBool(&s.Passwords), Default: "true", Example: "false",
			Text: "Hides the web UI's password form when OAuth 2 is enabled. The HTTP API still accepts passwords."},
		{Key: "management.oauth_authorization_endpoint_params.NAME", Value: urlQueryValue(&s.PageQuery), Example: "rabbitmq",
			Text: "An additional parameter for the provider's login page."},
		{Key: "management.oauth_token_endpoint_params.NAME", Value: urlQueryValue(&s.TokenQuery), Example: "rabbitmq",
			Text: "An additional parameter for the requests that obtain or refresh a token."},
	}
}

// aliasPartValue records the name or the scopes of a numbered alias, and adds the alias when it has both.
func (r *Reader) aliasPartValue(s *oauth.Server, part string) value {
	return namedSetter(nil, func(number, text string) error {
		key := oauthPrefix + s.ID + ".scope_aliases." + number
		r.putListEntry(key+"."+part, "", text)
		name, aliasScopes := r.List(key+".alias"), r.List(key+".scope")
		if name == nil || aliasScopes == nil {
			return nil
		}
		return mapEntryValue(&s.Aliases, name[0], scopesValue).set(nil, aliasScopes[0])
	})
}

func scopesValue(p *[]string) value {
	return parsedValue(p, func(v string) ([]string, error) { return strings.Fields(v), nil })
}

// urlQueryValue returns the value for a URL query, with one value for each name.
func urlQueryValue(query *url.Values) value {
	return mapValue(query, func(p *[]string) value {
		return parsedValue(p, func(v string) ([]string, error) { return []string{v}, nil }).printAs(strings.Join(*p, ""))
	})
}

func (r *Reader) parseAlgorithm(v string) (string, error) {
	switch {
	case oauth.SupportsAlgorithm(v):
		return v, nil
	case strings.HasPrefix(v, "HS"):
		r.addAdvice(oauthPrefix + "algorithms: tokens signed with " + v + " are refused, because the secret that verifies them can also forge them")
		return "", errSkipped
	}
	return "", errors.New(v + " is not a known signature algorithm: use one such as RS256 or ES256")
}
