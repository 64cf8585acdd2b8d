package config

import (
	"errors"
	"fmt"
	"slices"
	"strings"
)

// restriction is a group of RabbitMQ keys that can restrict access, and that Warren does not implement.
type restriction struct {
	keys string // patterns, as in ignoredKeys
	// allowed lists the values that Warren satisfies without configuration. Any other value is rejected.
	allowed string
	advice  string
}

// restrictions returns all restrictions. They are checked before any other table, so that no other table can
// ignore their keys.
func restrictions() []restriction {
	return []restriction{
		{
			`auth_http.ssl_options.crl_check auth_ldap.ssl_options.crl_check auth_oauth2.https.crl_check auth_oauth2.oauth_providers.*.https.crl_check`,
			"false", "certificate revocation lists are not checked: put only the server's own CA in cacertfile, and remove this key",
		},
		{
			`auth_http.ssl_options.cacerts.** auth_ldap.ssl_options.cacerts.**`,
			"", "put these CA certificates in a PEM file, and set cacertfile to its path",
		},
		{
			`trust_store.**`,
			"", "there is no allow list of client certificates: set ssl_options.verify = verify_peer and fail_if_no_peer_cert = true, " +
				"use a dedicated CA for the allowed clients in ssl_options.cacertfile, and remove the trust_store keys",
		},
		{
			`http_dispatch.auth_backends.**`,
			"", "HTTP logins use auth_backends, like AMQP logins: remove this key, and give a management tag only to the users who may use HTTP",
		},
		{
			`queue_types.classic.enabled queue_types.quorum.enabled exchange_types.local_random.enabled`,
			"true", "these queue and exchange types cannot be disabled: remove this key, and restrict declarations with the configure permission",
		},
		{
			`prevent_startup_if_node_was_reset`,
			"false", "remove this key; to stop an empty node from bootstrapping a new cluster, set cluster.join and cluster.bootstrap_expect = 0",
		},
		// Warren satisfies both values of these keys: it has no API reference page, and it rejects a token without exp.
		{
			`management.require_auth_for_api_reference auth_oauth2.require_exp auth_oauth2.resource_servers.*.require_exp`,
			"true false", "the value must be true or false",
		},
	}
}

// errUnsupported marks an access restriction that a node cannot enforce.
var errUnsupported = errors.New("this setting restricts access and is not supported")

// checkRestriction reports whether key is in restrictions, and returns an error if value is not allowed.
func checkRestriction(key, value string) (known bool, err error) {
	for _, r := range restrictions() {
		if !matchesAnyPattern(strings.Fields(r.keys), key) {
			continue
		}
		if slices.Contains(strings.Fields(r.allowed), spellBool(value)) {
			return true, nil
		}
		return true, fmt.Errorf("%w; %s", errUnsupported, r.advice)
	}
	return false, nil
}
