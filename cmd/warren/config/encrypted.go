package config

import (
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"warren/node"
)

// encryptedTag begins a value that RabbitMQ decrypts with the passphrase in its advanced.config.
const encryptedTag = "encrypted:"

// checkEncrypted refuses secrets that are still encrypted: the ciphertext is often public, and must not
// serve as a password. It reads the finished Config, so the source of a value does not matter.
func checkEncrypted(c *node.Config) error {
	secrets := map[string]string{
		"default_pass":                      c.DefaultPass,
		"auth_http.ssl_options.password":    c.HTTPLogins.TLS.Pair.Password,
		"auth_ldap.ssl_options.password":    c.LDAPLogins.TLS.Pair.Password,
		"auth_ldap.dn_lookup_bind.password": c.LDAPLogins.Lookup.Bind.Password,
		"auth_ldap.other_bind.password":     c.LDAPLogins.OtherBind.Password,
		"management.oauth_client_secret":    c.OAuth.SignIn.ClientSecret,
	}
	for _, u := range c.NewVHosts.Users {
		secrets["default_users."+u.Name+".password"] = u.Password
	}
	for prefix, s := range secured {
		for _, p := range s.of(c).Pairs {
			secrets[prefix+".password, for "+p.KeyFile] = p.Password
		}
	}
	var errs []error
	for _, key := range slices.Sorted(maps.Keys(secrets)) {
		if strings.HasPrefix(secrets[key], encryptedTag) {
			errs = append(errs, fmt.Errorf("%s: encrypted values are not supported: decrypt it with rabbitmqctl decrypt_conf_value, "+
				"and pass the result in an environment variable, which a file reads as $(NAME)", key))
		}
	}
	return errors.Join(errs...)
}
