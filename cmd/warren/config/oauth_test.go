package config

import (
	"errors"
	"net/url"
	"reflect"
	"slices"
	"strings"
	"testing"

	"warren/auth/oauth"
	"warren/node/settings"
)

func TestOAuthKeys(t *testing.T) {
	c := settings.Default()
	err := readText(&c, "rabbitmq.conf", `
auth_backends.1 = rabbit_auth_backend_oauth2
auth_backends.2 = internal
auth_oauth2.resource_server_id = rabbitmq
auth_oauth2.scope_prefix = ''
auth_oauth2.additional_scopes_key = roles groups
auth_oauth2.preferred_username_claims.1 = email
auth_oauth2.preferred_username_claims.2 = name
auth_oauth2.scope_aliases.admin = tag:administrator read:*/*
auth_oauth2.scope_aliases.1.alias = api://x/Reader
auth_oauth2.scope_aliases.1.scope = read:*/*
auth_oauth2.issuer = https://id.example.com
auth_oauth2.verify_issuer = true
auth_oauth2.jwks_url = https://id.example.com/keys
auth_oauth2.discovery_endpoint_params.appid = 7
auth_oauth2.signing_keys.a\.b = /key.pem
auth_oauth2.default_key = a.b
auth_oauth2.algorithms.1 = HS256
auth_oauth2.algorithms.2 = RS256
auth_oauth2.https.cacertfile = /ca.pem
auth_oauth2.https.peer_verification = verify_none
auth_oauth2.https.depth = 2
auth_oauth2.resource_servers.blue.verify_aud = false
auth_oauth2.resource_servers.blue.oauth_provider_id = other
auth_oauth2.resource_servers.2.id = red
auth_oauth2.oauth_providers.other.issuer = https://other.example.com
auth_oauth2.oauth_providers.other.algorithms.1 = ES256
management.oauth_enabled = true
management.oauth_client_id = page
management.oauth_client_secret = secret
management.oauth_scopes = openid offline_access
management.oauth_provider_url = https://login.example.com
management.oauth_disable_basic_auth = false
management.oauth_authorization_endpoint_params.resource = rabbitmq
management.oauth_initiated_logon_type = sp_initiated
`)
	if err != nil {
		t.Fatal(err)
	}
	emptyPrefix, enabled := "", true
	want := oauth.Options{
		Servers: []oauth.Server{
			{ID: "rabbitmq", Prefix: &emptyPrefix, AdditionalScopes: "roles groups", Names: []string{"email", "name"}, Aliases: map[string][]string{
				"admin": {"tag:administrator", "read:*/*"}, "api://x/Reader": {"read:*/*"},
			}},
			{ID: "blue", AnyAudience: &enabled, Provider: "other"}, {ID: "red"},
		},
		Providers: []oauth.Provider{
			{
				Issuer: "https://id.example.com", VerifyIssuer: &enabled, KeysURI: "https://id.example.com/keys", DiscoveryQuery: url.Values{"appid": {"7"}},
				KeyFiles: map[string]string{"a.b": "/key.pem"}, DefaultKey: "a.b", Algorithms: []string{"RS256"}, CAFile: "/ca.pem", Depth: new(2), Unverified: true,
			},
			{Name: "other", Issuer: "https://other.example.com", Algorithms: []string{"ES256"}},
		},
		SignIn: oauth.SignInOptions{
			Enabled: true, ClientID: "page", ClientSecret: "secret", Scopes: "openid offline_access", Provider: "https://login.example.com",
			PageQuery: url.Values{"resource": {"rabbitmq"}}, Passwords: true,
		},
	}
	if !reflect.DeepEqual(c.OAuth, want) {
		t.Errorf("got  %+v\nwant %+v", c.OAuth, want)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	var text strings.Builder
	reparsed := settings.Default()
	for _, s := range c.Environment() {
		if strings.HasPrefix(s.Key, "auth_oauth2.") || strings.HasPrefix(s.Key, "management.oauth") {
			text.WriteString(s.String() + "\n")
		}
	}
	if err := readText(&reparsed, "shown", strings.Replace(text.String(), "********", "secret", 1)); err != nil || !reflect.DeepEqual(reparsed.OAuth, want) {
		t.Errorf("printed settings parse as %+v, %v\n%s", reparsed.OAuth, err, text.String())
	}
	if want := []settings.AuthStep{{Authn: "oauth2", Authz: "oauth2"}, {Authn: "internal", Authz: "internal"}}; !slices.Equal(c.AuthBackends, want) {
		t.Errorf("backends %v, want %v", c.AuthBackends, want)
	}
	if want := []string{"management.oauth_initiated_logon_type"}; !slices.Equal(c.Unused, want) {
		t.Errorf("unused keys = %q, want %q", c.Unused, want)
	}
	if !strings.Contains(strings.Join(c.Advice, "\n"), "HS256 are refused") {
		t.Errorf("the advice %q does not mention HS256", c.Advice)
	}
}

func TestInvalidOAuthSettings(t *testing.T) {
	for text, want := range map[string]string{
		"auth_backends.1 = oauth2":                                     "resource_server_id is not set",
		"auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = x": "no signing keys are configured",
		"auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = x\nauth_oauth2.issuer = http://id.example.com":                               "must begin with https://",
		"auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = x\nauth_oauth2.default_oauth_provider = y\nauth_oauth2.issuer = https://id":  `unknown provider "y"`,
		"auth_backends.1 = oauth2\nauth_oauth2.resource_server_id = x\nauth_oauth2.jwks_uri = https://id/keys\nauth_oauth2.verify_issuer = true": "has no issuer to compare with",
		"auth_oauth2.isuer = x":                    `the nearest known one is "auth_oauth2.issuer"`,
		"auth_oauth2.algorithms.1 = none":          "none is not a known signature algorithm",
		"auth_oauth2.verify_aud = perhaps":         "perhaps",
		"auth_oauth2.https.peer_verification = on": "must be verify_peer or verify_none",
	} {
		c := settings.Default()
		if err := errors.Join(readText(&c, "rabbitmq.conf", text), c.Validate()); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}

func TestVerifyIssuerGlobalAndPerProvider(t *testing.T) {
	c := settings.Default()
	if err := readText(&c, "rabbitmq.conf", "auth_oauth2.verify_issuer = true\nauth_oauth2.oauth_providers.a.verify_issuer = false"); err != nil {
		t.Fatal(err)
	}
	if want := []oauth.Provider{{VerifyIssuer: new(true)}, {Name: "a", VerifyIssuer: new(false)}}; !reflect.DeepEqual(c.OAuth.Providers, want) {
		t.Errorf("got %+v, want %+v", c.OAuth.Providers, want)
	}
}

func TestNamedProvidersWithoutDefaultProvider(t *testing.T) {
	c := settings.Default()
	if err := readText(&c, "rabbitmq.conf", `
auth_backends.1 = oauth2
auth_oauth2.resource_servers.1.id = blue
auth_oauth2.resource_servers.2.id = red
auth_oauth2.resource_servers.2.oauth_provider_id = b
auth_oauth2.oauth_providers.a.issuer = https://a.example.com
auth_oauth2.oauth_providers.b.issuer = https://b.example.com
`); err != nil {
		t.Fatal(err)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
}
