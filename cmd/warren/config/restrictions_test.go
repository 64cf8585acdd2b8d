package config

import (
	"crypto/tls"
	"errors"
	"os"
	"path/filepath"
	"reflect"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/node/settings"
)

// loadText loads text as the configuration file of `warren server`.
func loadText(t *testing.T, text string, env map[string]string) (settings.Config, error) {
	t.Helper()
	path := filepath.Join(t.TempDir(), "node.conf")
	if err := os.WriteFile(path, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return loadConfig(t, env, "--config", path)
}

// schemaKeys maps each RabbitMQ key, with its user-defined parts replaced by 1, to its expected class.
func schemaKeys(t *testing.T) map[string]string {
	t.Helper()
	text, err := os.ReadFile("testdata/rabbitmq-keys.txt")
	if err != nil {
		t.Fatal(err)
	}
	all := map[string]string{}
	for line := range strings.Lines(string(text)) {
		if class, key, _ := strings.Cut(strings.TrimSpace(line), " "); class != "#" {
			all[strings.ReplaceAll(key, "*", "1")] = class
		}
	}
	return all
}

// classifyKey applies a key and returns its class, as named in testdata/rabbitmq-keys.txt: "read" (supported,
// even if the value is rejected), "checked" (an unsupported restriction), "meaningless" (ignored) or
// "unknown".
func classifyKey(key string) string {
	c := settings.Default()
	r := newConfigReader(&c, func(string) string { return "" })
	if strings.HasPrefix(key, legacyPrefix+"ssl_opts.") {
		r.values[legacyPrefix+"ssl"] = "true"
	}
	err := r.applyKey(key, "2")
	if err == nil {
		err = r.applyLegacyListener()
	}
	switch {
	case errors.Is(err, errUnsupported):
		return "checked"
	case err != nil && strings.Contains(err.Error(), "unknown key"):
		return "unknown"
	case len(c.Unused) > 0:
		return "meaningless"
	}
	return "read"
}

func TestRabbitMQKeyClassification(t *testing.T) {
	longtest.Require(t, "loads a configuration for each key")
	for key, want := range schemaKeys(t) {
		if got := classifyKey(key); got != want {
			t.Errorf("%s is %s, want %s", key, got, want)
		}
	}
}

func TestMistypedRestrictionNeverIgnored(t *testing.T) {
	longtest.Require(t, "loads a configuration for each key")
	// In these families no key restricts access to a port of this node.
	harmless := regexp.MustCompile(`^(amqp_client|amqp10_client|cluster_formation|default_policies|definitions|log)\.` +
		// The HTTP server options restrict no access either, and earlier releases accepted any spelling of
		// them.
		`|^(management|prometheus)\.(path|cors\.|http\.max_body_size|listener\.server\.|tcp\.(compress|max_|\w+_timeout))`)
	for key, class := range schemaKeys(t) {
		if class == "meaningless" || harmless.MatchString(key) {
			continue
		}
		parts := strings.Split(key, ".")
		for i, part := range parts {
			typo := slices.Clone(parts)
			typo[i] += "x"
			if mistyped := strings.Join(typo, "."); part != "1" && classifyKey(mistyped) == "meaningless" {
				t.Errorf("the mistyped key %s is ignored, want an error", mistyped)
			}
		}
	}
}

func TestUnsupportedRestrictionRejected(t *testing.T) {
	const (
		tlsKeys   = "listeners.ssl.1 = 5671\nssl_options.certfile = c\nssl_options.keyfile = k\n"
		oauthKeys = "auth_backends.1 = oauth\nauth_oauth2.resource_server_id = r\nauth_oauth2.jwks_uri = https://h/keys\n"
	)
	for text, want := range map[string]string{
		"management.disable_basic_atuh = true":                  `the nearest known one is "management.disable_basic_auth"`,
		"prometheus.authentication.enabled = yes please":        "must be true or false",
		"management.login_session_timeout = soon":               "integer",
		"tcp_listen_options.ip = 127.0.0.1":                     "unknown key",
		"distribution.listener.interface = eth0":                "not an IP address",
		"trust_store.directory = /allowed":                      "ssl_options.cacertfile",
		"auth_oauth2.https.crl_check = peer":                    "revocation lists",
		"auth_oauth2.https.crl_check = false":                   "",
		"auth_ldap.ssl_options.cacerts.1 = MII":                 "set cacertfile to its path",
		"queue_types.classic.enabled = false":                   "cannot be disabled",
		"queue_types.classic.enabled = true":                    "",
		"anonymous_login_user = none":                           "",
		"management.require_auth_for_api_reference = true":      "",
		"auth_backends.1 = ldpa":                                `unknown backend "ldpa"`,
		"auth_backends.1 =":                                     `unknown backend ""`,
		"auth_backends.1 = internal_loopback":                   "loopback_users",
		"auth_backends.1.auhtz = internal":                      `"auth_backends.1.authz"`,
		"auth_mechanisms.1 = ANONYMOUS":                         "no listed mechanism is supported",
		"auth_mechanisms.1 = ANONYMOUS\nanonymous_login = true": "",
		oauthKeys: "",
		oauthKeys + "auth_oauth2.algorithms.1 = HS256":                "no listed algorithm is supported",
		tlsKeys + "ssl_options.versions.1 = tlsv1.1":                  "add tlsv1.2 or tlsv1.3",
		tlsKeys + "ssl_options.ciphers.1 = DHE-RSA-AES256-SHA":        "remove the list",
		tlsKeys + "ssl_options.ciphers.1 = TLS_AES_256_GCM_SHA384":    "cannot be disabled individually",
		"management.listener.ssl = true\n" + legacyPrefix + "prt = 1": "unknown key",
	} {
		c, err := loadText(t, text, nil)
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) || err == nil && len(c.Unused) > 0 {
			t.Errorf("%s: got %v and unused keys %q, want %q", text, err, c.Unused, want)
		}
	}
}

func TestEncryptedValuesRejected(t *testing.T) {
	for _, key := range []string{
		"default_pass", "default_users.app.password", "ssl_options.password", "ssl_options.certificates.b.password", "management.ssl.password",
		"prometheus.ssl.password", "auth_http.ssl_options.password", "auth_ldap.ssl_options.password", "auth_ldap.dn_lookup_bind.password",
		"auth_ldap.other_bind.password", "management.oauth_client_secret", "management.listener.ssl = true\nmanagement.listener.ssl_opts.password",
	} {
		for _, value := range []string{"encrypted:c2VjcmV0", "$(SECRET)"} {
			_, err := loadText(t, key+" = "+value, map[string]string{"SECRET": "encrypted:c2VjcmV0"})
			if err == nil || !strings.Contains(err.Error(), "decrypt_conf_value") || strings.Contains(err.Error(), "c2VjcmV0") {
				t.Errorf("%s = %s: %v", key, value, err)
			}
		}
	}
	if _, err := loadText(t, "", map[string]string{"RABBITMQ_DEFAULT_PASS": "encrypted:c2VjcmV0"}); err == nil {
		t.Error("an encrypted password in the environment was accepted")
	}
	if _, err := loadText(t, "default_pass = encrypted:a\nstomp.default_pass = encrypted:b", map[string]string{"RABBITMQ_DEFAULT_PASS": "a:b"}); err != nil {
		t.Errorf("unused encrypted values were rejected: %v", err)
	}
}

func TestHTTPRestrictionsRoundTrip(t *testing.T) {
	c, err := loadText(t, `
prometheus.authentication.enabled = true
management.disable_basic_auth = true
management.login_session_timeout = 15
management.restrictions.operator_policy_changes.disabled = true
management.restrictions.quorum_queue_replica_operations.disabled = true
management.definitions.require_json_extension = true
management.http.hide_allow_header = true
management.csp.policy = default-src 'self'; object-src 'none'
management.hsts.policy = max-age=60
management.public.listen = 15680
`, nil)
	want := api.Restrictions{
		MetricsLogin: true, MetricNamesLogin: true, NoPasswords: true, SessionTimeout: 15 * time.Minute, NoOperatorPolicyChanges: true, NoReplicaOperations: true, JSONExtension: true, HideAllow: true,
		Headers: map[string]string{"Content-Security-Policy": "default-src 'self'; object-src 'none'", "Strict-Transport-Security": "max-age=60"},
	}
	if err != nil || !reflect.DeepEqual(c.Restrictions, want) || c.PublicHTTPListen != ":15680" {
		t.Fatalf("got %+v on %q, %v", c.Restrictions, c.PublicHTTPListen, err)
	}
	var printed strings.Builder
	if err := Print(&printed, &c); err != nil {
		t.Fatal(err)
	}
	if reparsed, err := loadText(t, printed.String(), nil); err != nil || !reflect.DeepEqual(reparsed.Restrictions, want) || reparsed.PublicHTTPListen != ":15680" {
		t.Errorf("the output of --check is read as %+v, %v", reparsed.Restrictions, err)
	}
}

func TestListenerInterfaces(t *testing.T) {
	const legacyTLS = "management.listener.ssl_opts.certfile = c\nmanagement.listener.ssl_opts.keyfile = k\nmanagement.listener.ssl = true\n"
	for text, want := range map[string][3]string{ // HTTP, HTTPS, cluster
		"management.listener.ip = 10.0.0.1":                                  {"10.0.0.1:15672", "", ":25672"},
		"management.listener.port = 80\nmanagement.listener.ssl = false":     {":80", "", ":25672"},
		"management.listener.port = 80\nmanagement.tcp.port = 81":            {":81", "", ":25672"},
		"management.listener.port = 443\n" + legacyTLS:                       {"127.0.0.1:15672", ":443", ":25672"},
		legacyTLS + "management.listener.ip = 10.0.0.1":                      {"127.0.0.1:0", "10.0.0.1:15672", ":25672"},
		"distribution.listener.interface = 10.0.0.1\ncluster.listen = 25673": {":15672", "", "10.0.0.1:25673"},
		"distribution.listener.interface = 0.0.0.0":                          {":15672", "", ":25672"},
	} {
		if c, err := loadText(t, text, nil); err != nil || [3]string{c.HTTPListen, c.HTTPTLS.Listen, c.ClusterListen} != want {
			t.Errorf("%s: HTTP = %q, HTTPS = %q, cluster = %q, want %q (%v)", text, c.HTTPListen, c.HTTPTLS.Listen, c.ClusterListen, want, err)
		}
	}
	if c, err := loadText(t, "", map[string]string{"RABBITMQ_NODE_IP_ADDRESS": "::1"}); err != nil || c.AMQPListen != "[::1]:5672" {
		t.Errorf("AMQPListen = %s, err = %v", c.AMQPListen, err)
	}
}

func TestManagementMetricsInheritRestrictions(t *testing.T) {
	const clientCertKeys = "prometheus.ssl.certfile = c\nprometheus.ssl.keyfile = k\nprometheus.ssl.cacertfile = a\n" +
		"prometheus.ssl.verify = verify_peer\nprometheus.ssl.fail_if_no_peer_cert = true\n"
	for text, want := range map[string]bool{
		"":                             false,
		"prometheus.tcp.listen = none": false,
		"prometheus.tcp.ip = 0.0.0.0":  false,
		"prometheus.tcp.ip = 10.0.0.1": true,
		"prometheus.tcp.ip = 0.0.0.0\nprometheus.tcp.listen = none":         false,
		"prometheus.tcp.listener = 15692\nprometheus.tcp.listen = none":     false,
		"prometheus.tcp.listener = none":                                    true,
		"prometheus.tcp.ip = 10.0.0.1\nmanagement.tcp.ip = 10.0.0.1":        false,
		"prometheus.tcp.ip = 10.0.0.1\n" + managementMetricsKey + "= false": false,
		clientCertKeys: true,
		clientCertKeys + "prometheus.tcp.port = 15692": false,
	} {
		if c, err := loadText(t, text, nil); err != nil || c.Restrictions.ManagementMetricsLogin != want {
			t.Errorf("%s: ManagementMetricsLogin = %t, want %t (%v)", text, c.Restrictions.ManagementMetricsLogin, want, err)
		}
	}
}

func TestAuthBackendsSortedNumerically(t *testing.T) {
	c, err := loadText(t, "auth_backends.10 = internal\nauth_backends.2 = ldap\nauth_ldap.servers.1 = h", nil)
	if want := []settings.AuthStep{{Authn: "ldap", Authz: "ldap"}, {Authn: "internal", Authz: "internal"}}; err != nil || !slices.Equal(c.AuthBackends, want) {
		t.Errorf("got %v, %v", c.AuthBackends, err)
	}
}

func TestCipherListRestrictsTLSVersions(t *testing.T) {
	c, err := loadText(t, `
listeners.ssl.1 = 5671
ssl_options.certfile = c
ssl_options.keyfile = k
ssl_options.ciphers.1 = TLS_AES_256_GCM_SHA384
ssl_options.ciphers.2 = ECDHE-RSA-AES256-GCM-SHA384
`, nil)
	if err != nil || !slices.Equal(c.AMQPTLS.Versions, []uint16{tls.VersionTLS12}) {
		t.Errorf("TLS versions = %x, err = %v; want only TLS 1.2", c.AMQPTLS.Versions, err)
	}
}

func TestNamesInMetricsNeedALoginUnlessItIsTurnedOff(t *testing.T) {
	for text, want := range map[string]bool{"": true, managementMetricsKey + "= false": false} {
		if c, err := loadText(t, text, nil); err != nil || c.Restrictions.MetricNamesLogin != want {
			t.Errorf("%q: MetricNamesLogin = %t, want %t (%v)", text, c.Restrictions.MetricNamesLogin, want, err)
		}
	}
}
