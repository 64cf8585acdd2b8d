package settings

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/auth/oauth"
	"warren/node/certificate"
)

// tlsLists holds the version and cipher lists of one TLS listener or client.
type tlsLists struct {
	prefix   string
	enabled  bool
	versions *[]uint16
	ciphers  []uint16
}

func (c *Config) allTLSLists() (lists []tlsLists) {
	for _, l := range c.tlsListeners() {
		enabled := l.Listen != "" || l.Secure == &c.AMQPTLS && c.STOMP.TLSListen+c.Stream.TLSListen+c.MQTT.TLSListen != ""
		lists = append(lists, tlsLists{l.prefix, enabled, &l.Versions, l.Ciphers})
	}
	h, l := &c.HTTPLogins, &c.LDAPLogins
	return append(lists, c.amqp091Client().lists(), c.amqp10Client().lists(),
		tlsLists{"auth_http.ssl_options.", c.UsesBackend(AuthHTTP), &h.TLS.Versions, h.TLS.Ciphers},
		tlsLists{"auth_ldap.ssl_options.", c.UsesBackend(AuthLDAP) && (l.UseSSL || l.StartTLS), &l.TLS.Versions, l.TLS.Ciphers})
}

// SetTLSVersions applies RabbitMQ's global ssl.versions setting to each TLS listener or client without its
// own list.
func (r *Reader) SetTLSVersions(versions []string) error {
	for _, lists := range r.config.allTLSLists() {
		if r.List(lists.prefix+"versions") != nil {
			continue
		}
		for _, version := range versions {
			if err := r.tlsList(lists.prefix+"versions", lists.versions, certificate.ParseVersion).set([]string{version}, version); err != nil {
				return fmt.Errorf("ssl.versions: %w", err)
			}
		}
	}
	return nil
}

// Check runs after all configuration sources have been read. It rejects settings that would be less
// restrictive than the operator wrote them. For example, unsupported entries are dropped from a list, and a
// list that becomes empty would select the default.
func (r *Reader) Check() error {
	c := r.config
	var errs []error
	for _, lists := range c.allTLSLists() {
		if lists.enabled {
			errs = append(errs, r.checkTLSLists(lists))
		}
	}
	for _, l := range c.tlsListeners() {
		errs = append(errs, r.checkRevocation(l))
	}
	r.checkLinkTLS(r.config.amqp091Client())
	r.checkLinkTLS(r.config.amqp10Client())
	if r.allEntriesDropped("auth_mechanisms", len(c.Mechanisms)) || len(c.UsableMechanisms()) == 0 {
		errs = append(errs, errors.New("auth_mechanisms: no listed mechanism is supported: add PLAIN, AMQPLAIN or EXTERNAL, or set anonymous_login = true for ANONYMOUS"))
	}
	lostAllAlgorithms := func(p oauth.Provider) bool {
		return r.allEntriesDropped(oauthPrefix+p.Name+".algorithms", len(p.Algorithms))
	}
	if c.UsesBackend(AuthOAuth) && slices.ContainsFunc(c.OAuth.Providers, lostAllAlgorithms) {
		errs = append(errs, errors.New(oauthPrefix+"algorithms: no listed algorithm is supported: configure the provider to sign with a private key, and list that algorithm, such as RS256"))
	}
	return errors.Join(append(errs, c.checkBackends(), c.rejectEncryptedSecrets())...)
}

// allEntriesDropped reports whether a list was configured with entries, and none of them was kept.
func (r *Reader) allEntriesDropped(list string, kept int) bool {
	return r.List(list) != nil && kept == 0
}

// checkTLSLists checks one pair of version and cipher lists. crypto/tls cannot disable individual TLS 1.3
// ciphers, so a list with some but not all of them disables TLS 1.3. A list with none of them applies only to
// TLS 1.2.
func (r *Reader) checkTLSLists(lists tlsLists) error {
	if r.allEntriesDropped(lists.prefix+"versions", len(*lists.versions)) {
		return fmt.Errorf("%sversions: no listed version is supported: add tlsv1.2 or tlsv1.3", lists.prefix)
	}
	if r.allEntriesDropped(lists.prefix+"ciphers", len(lists.ciphers)) {
		return fmt.Errorf("%sciphers: no listed cipher is supported: add one such as ECDHE-RSA-AES256-GCM-SHA384, or remove the list", lists.prefix)
	}
	allows := func(version uint16) bool {
		return len(*lists.versions) == 0 || slices.Contains(*lists.versions, version)
	}
	tls13Ciphers := []uint16{tls.TLS_AES_128_GCM_SHA256, tls.TLS_AES_256_GCM_SHA384, tls.TLS_CHACHA20_POLY1305_SHA256}
	missing := slices.DeleteFunc(slices.Clone(tls13Ciphers), func(c uint16) bool { return slices.Contains(lists.ciphers, c) })
	if !allows(tls.VersionTLS13) || len(missing) == 0 || len(missing) == len(tls13Ciphers) {
		return nil
	}
	msg := lists.prefix + "ciphers: TLS 1.3 ciphers cannot be disabled individually, and the list omits " + tls.CipherSuiteName(missing[0])
	if !allows(tls.VersionTLS12) || !slices.ContainsFunc(lists.ciphers, func(c uint16) bool { return !slices.Contains(tls13Ciphers, c) }) {
		return errors.New(msg + ": add it, or allow tlsv1.2 and a cipher for it")
	}
	*lists.versions = []uint16{tls.VersionTLS12}
	r.addAdvice(msg + ", so only TLS 1.2 is enabled")
	return nil
}

// checkBackends rejects an unsupported backend, because skipping it would let another backend decide.
func (c *Config) checkBackends() error {
	for _, s := range c.AuthSteps() {
		for _, name := range []string{s.Authn, s.Authz} {
			if name == "internal_loopback" {
				return errors.New("auth_backends: internal_loopback is not supported: use internal, and add its users to loopback_users")
			}
			if !slices.Contains(supportedBackends, name) {
				return fmt.Errorf("auth_backends: unknown backend %q: use one of %s, or remove the line if the other backends are sufficient", name, strings.Join(supportedBackends, ", "))
			}
		}
	}
	return nil
}

// rejectEncryptedSecrets rejects secrets that RabbitMQ would decrypt: the ciphertext is often public, and must not be
// used as a password. The cluster secret is exempt, because its keys do not exist in RabbitMQ. checkLinkTLS
// checks the password of links.
func (c *Config) rejectEncryptedSecrets() error {
	var errs []error
	check := func(key, secret string) { errs = append(errs, checkNotEncrypted(key, secret)) }
	for _, l := range linesOf("", NewReader(c).Rows) {
		if l.secret && !strings.HasPrefix(l.Key, "cluster.") && !strings.HasPrefix(l.Key, linkTLSPrefix) && !strings.HasPrefix(l.Key, amqp10LinkTLSPrefix) {
			check(l.Key, l.Value)
		}
	}
	for _, l := range c.tlsListeners() {
		for _, p := range l.Pairs {
			check(l.prefix+"password, for "+p.KeyFile, p.Password)
		}
	}
	return errors.Join(errs...)
}

func checkNotEncrypted(key, secret string) error {
	if !strings.HasPrefix(secret, "encrypted:") {
		return nil
	}
	return fmt.Errorf("%s: encrypted values are not supported: decrypt the value with RabbitMQ's rabbitmqctl decrypt_conf_value, "+
		"put it in an environment variable, and set the key to $(NAME)", key)
}
