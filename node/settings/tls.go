package settings

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/internal/typed"
	"warren/node/certificate"
)

// Secure configures a TLS listener. Listen holds its comma-separated addresses, and is empty if the listener
// is disabled.
type Secure struct {
	Listen string
	certificate.Options
}

// tlsListener is a Secure with the prefix of its keys and its default port.
type tlsListener struct {
	*Secure
	prefix, port    string
	enabledByAnyKey bool // false if only its address keys enable it
}

func (c *Config) managementTLS() tlsListener {
	return tlsListener{&c.HTTPTLS, "management.ssl.", "15671", true}
}

func (c *Config) metricsTLS() tlsListener {
	return tlsListener{&c.MetricsTLS, "prometheus.ssl.", "15691", true}
}

// tlsListeners returns all TLS listeners. The first is AMQP's, which has no default port: listeners.ssl sets
// its addresses.
func (c *Config) tlsListeners() []tlsListener {
	return []tlsListener{
		{&c.AMQPTLS, "ssl_options.", "", false}, c.managementTLS(), c.metricsTLS(),
		{&c.WebSTOMP.TLS, "web_stomp.ssl.", "15673", false}, {&c.WebAMQP.TLS, "web_amqp.ssl.", "15677", false},
		{&c.WebMQTT.TLS, "web_mqtt.ssl.", "15676", false},
	}
}

// enableOnSet changes rows so that setting any of their keys enables the listener on its default port, if
// l.enabledByAnyKey is set.
func (l tlsListener) enableOnSet(rows []Row) []Row {
	for i := range rows {
		rows[i].beforeSet = func() {
			if l.Listen == "" && l.enabledByAnyKey {
				l.Listen = ":" + l.port
			}
		}
	}
	return rows
}

// IgnoredTLSOptions are RabbitMQ's TLS options that Warren accepts and ignores. Most of the timeouts and
// limits at the end of the list do apply to the HTTP ports; see portRows.
var IgnoredTLSOptions = strings.Fields(`honor_cipher_order honor_ecc_order client_renegotiation secure_renegotiate reuse_sessions
	dh dhfile cert key cacerts psk_identity log_alert log_level bypass_pem_cache crl_sources backlog idle_timeout inactivity_timeout
	request_timeout shutdown_timeout max_keepalive compress max_connections`)

func (r *Reader) tlsRows(c *Config) []Row {
	wrongKey := alwaysReject("set the address and port for AMQP over TLS with listeners.ssl.default")
	naming := &c.Certificates
	all := []Row{
		{Key: "listeners.ssl", Value: noneValue(&c.AMQPTLS.Listen, "; set an address with listeners.ssl.default"), Example: "none",
			Text: "The only value is `none`, which disables AMQP over TLS."},
		{Key: "listeners.ssl.NAME", Value: r.addressListValue("listeners.ssl", &c.AMQPTLS.Listen), Example: "5673",
			Text: "A port or address for AMQP over TLS. There can be any number of them."},
		{Key: "listeners.ssl.default", Value: addressValue(&c.AMQPTLS.Listen), Example: "5671",
			Env: "WARREN_AMQPS_LISTEN", Flag: "amqps-listen", Help: "`address` for AMQP clients over TLS, usually :5671",
			Text: "The port or address for AMQP over TLS. Separate several addresses with commas."},
		{Key: "ssl_options.port", Aliases: "ssl_options.ip", Value: wrongKey},
		{Key: "management.ssl.listen", Value: addressValue(&c.HTTPTLS.Listen), Example: "10.0.0.1:15671",
			Env: "WARREN_HTTPS_LISTEN", Flag: "https-listen", Help: "`address` for the web UI and the HTTP API over TLS, usually :15671",
			Text: "The address for the web UI and the HTTP API over TLS."},
		{Key: "management.ssl.port", Value: portValue(&c.HTTPTLS.Listen), Unset: "15671, if any `management.ssl` key is set", Example: "8443",
			Text: "Sets only the port of `management.ssl.listen`."},
		{Key: "prometheus.ssl.listen", Value: addressValue(&c.MetricsTLS.Listen).neverPrint(), Example: "10.0.0.1:15691",
			Text: "The address for metrics over TLS. The metrics port without TLS is then closed, unless it is configured explicitly."},
		{Key: "prometheus.ssl.port", Value: portValue(&c.MetricsTLS.Listen), Unset: "15691, if any `prometheus.ssl` key is set", Example: "9443",
			Text: "Sets only the port of `prometheus.ssl.listen`."},
		{Key: "management.listener.ssl", Value: validateOnly(typed.Bool), Default: "false", Example: "true",
			Text: "Reads the legacy `management.listener` keys as `management.ssl` keys, with 15672 as the default port."},
		{Key: "management.listener.ssl_opts.OPTION", Value: namedSetter(nil, acceptLegacyKey),
			Text: "The legacy form of the TLS options under `management.ssl`. It needs `management.listener.ssl = true`."},
		{Key: "ssl_cert_login_from", Value: parsedValue(&naming.From, parseLoginFrom).printAs(string(cmp.Or(naming.From, certificate.DistinguishedName))), Effect: ForNewConnections, Default: "distinguished_name", Example: "common_name",
			Text: "The part of a client certificate that is used as the user name: `distinguished_name` (in RFC 2253 form, such as `CN=app,O=Example`), `common_name` or `subject_alternative_name`. With `distinguished_name`, a certificate without a subject is refused."},
		{Key: "ssl_cert_login_san_type", Value: alternativeValue(&naming.Alternative), Effect: ForNewConnections, Default: "dns", Example: "email",
			Text: "The type of subject alternative name that is used as the user name: `dns`, `ip`, `email` or `uri`."},
		{Key: "ssl_cert_login_san_index", Value: integer(&naming.Index, 16), Effect: ForNewConnections, Default: "0", Example: "1",
			Text: "The position of the user name among the subject alternative names of that type, starting at 0."},
		{Key: "ssl_options.certfile", Value: c.AMQPTLS.pairValue(0, certFile), Example: "/etc/warren/server.pem",
			Env: "WARREN_TLS_CERT", Flag: "tls-cert", Help: "PEM `file` with the node's TLS certificate",
			Text: "The node's certificate. A single certificate is sent with its issuers from `ssl_options.cacertfile`. A file with several certificates, the node's own first, is sent as it is."},
		{Key: "ssl_options.keyfile", Value: c.AMQPTLS.pairValue(0, keyFile), Example: "/etc/warren/server.key",
			Env: "WARREN_TLS_KEY", Flag: "tls-key", Help: "PEM `file` with the certificate's private key",
			Text: "The private key of the node's certificate."},
		{Key: "ssl_options.cacertfile", Value: text(&c.AMQPTLS.CAFile).printWhen(c.AMQPTLS.Enabled()), Example: "/etc/warren/ca.pem",
			Env: "WARREN_TLS_CA", Flag: "tls-ca", Help: "PEM `file` with the CA certificates that verify clients",
			Text: "The CA certificates that verify AMQP clients, and the issuers of the node's own certificate."},
	}
	for _, l := range c.tlsListeners() {
		all = append(all, withPrefix(l.prefix, slices.Concat(r.revocationRows(l), printIf(l.Enabled(), l.enableOnSet(l.optionRows())), r.tlsListRows(l)))...)
	}
	return all
}

// optionRows returns the single-valued options of a TLS listener.
func (l tlsListener) optionRows() (rows []Row) {
	if l.port != "" {
		rows = []Row{
			{Key: "ip", Value: hostValue(&l.Listen, l.port), Unset: "all interfaces", Example: "10.0.0.1",
				Text: "Sets only the IP address of the port."},
			{Key: "certfile", Value: l.pairValue(0, certFile), Unset: "the AMQP certificate and its issuers", Example: "/etc/warren/http.pem",
				Text: "The certificate of the port."},
			{Key: "keyfile", Value: l.pairValue(0, keyFile), Unset: "the AMQP key", Example: "/etc/warren/http.key",
				Text: "The private key of that certificate."},
			{Key: "cacertfile", Value: text(&l.CAFile), Example: "/etc/warren/ca.pem",
				Text: "The CA certificates that verify the port's clients, and the issuers of its own certificate."},
		}
	}
	return append(rows, []Row{
		{Key: "password", Value: l.pairValue(0, keyPassword).neverPrint(), Example: "s3cret",
			Text: "The password of an encrypted private key."},
		{Key: "verify", Value: choice(&l.Verify, "verify_peer verify_none", true, false), Default: "verify_none", Example: "verify_peer",
			Text: "`verify_peer` requests a client certificate, and refuses a certificate that no CA in `cacertfile` has issued."},
		{Key: "fail_if_no_peer_cert", Value: boolean(&l.Require), Default: "false", Example: "true",
			Text: "With `verify_peer`, also refuses clients that present no certificate."},
		{Key: "depth", Value: integer(&l.Depth, 8), Default: "10", Example: "2",
			Text: "The maximum number of intermediate certificates between a client's certificate and its CA."},
		{Key: "OPTION", Value: ignoreOptions(IgnoredTLSOptions)},
	}...)
}

// tlsListRows returns the list-valued options of a TLS listener.
func (r *Reader) tlsListRows(l tlsListener) []Row {
	additionalPairValue := func(part func(*certificate.Pair) *string) value {
		return namedSetter(nil, func(name, text string) error {
			return l.pairValue(1+r.putListEntry(l.prefix+"certificates", UnescapeDots(name), ""), part).set(nil, text)
		})
	}
	return []Row{
		{Key: "versions.N", Value: r.tlsList(l.prefix+"versions", &l.Versions, certificate.ParseVersion), Unset: "`tlsv1.3` and `tlsv1.2`", Example: "tlsv1.3",
			Text: "An allowed TLS version. Older versions are never used, and a list of only older versions is an error."},
		{Key: "ciphers.N", Value: r.tlsList(l.prefix+"ciphers", &l.Ciphers, certificate.ParseCipher), Unset: "ciphers with forward secrecy and authenticated encryption", Example: "ECDHE-RSA-AES256-GCM-SHA384",
			Text: "An allowed TLS 1.2 cipher suite, by its OpenSSL name. The three TLS 1.3 suites cannot be selected individually: listing only some of them disables TLS 1.3, and listing none leaves it enabled."},
		{Key: "certificates.NAME.certfile", Value: additionalPairValue(certFile), Example: "/etc/warren/other.pem",
			Text: "An additional certificate. A client that sends a host name (SNI) gets the first certificate that is valid for that name."},
		{Key: "certificates.NAME.keyfile", Value: additionalPairValue(keyFile), Example: "/etc/warren/other.key",
			Text: "The private key of an additional certificate."},
		{Key: "certificates.NAME.password", Value: additionalPairValue(keyPassword), Example: "s3cret",
			Text: "The password of that key, if it is encrypted."},
	}
}

// tlsClientRows returns the options of the node's TLS connections to a backend.
func (r *Reader) tlsClientRows(prefix string, c *certificate.Client) []Row {
	return withPrefix(prefix, []Row{
		{Key: "cacertfile", Value: text(&c.CAFile).printIfSet(), Unset: "the system's CAs", Example: "/etc/warren/ca.pem",
			Text: "The CA certificates that verify the server."},
		{Key: "certfile", Value: text(&c.Pair.CertFile).printIfSet(), Example: "/etc/warren/client.pem",
			Text: "The node's client certificate, for a server that requests one."},
		{Key: "keyfile", Value: text(&c.Pair.KeyFile).printIfSet(), Example: "/etc/warren/client.key",
			Text: "The private key of the client certificate."},
		{Key: "password", Value: text(&c.Pair.Password).secret().neverPrint(), Example: "s3cret",
			Text: "The password of that key, if it is encrypted."},
		{Key: "sni", Value: textOr("none", &c.ServerName).printIfSet(), Unset: "the server's host name", Example: "auth.example.com",
			Text: "The name that the server's certificate must have."},
		{Key: "verify", Value: choice(&c.Anybody, "verify_peer verify_none", false, true), Default: "verify_peer", Example: "verify_none",
			Text: "`verify_none` accepts any server certificate, so an attacker on the network can read passwords."},
		{Key: "depth", Value: integer(&c.Depth, 8).neverPrint(), Default: "10", Example: "2",
			Text: "The maximum number of intermediate certificates between the server's certificate and its CA."},
		{Key: "versions.N", Value: r.tlsList(prefix+"versions", &c.Versions, certificate.ParseVersion), Unset: "`tlsv1.3` and `tlsv1.2`", Example: "tlsv1.3",
			Text: "An allowed TLS version, as for [listeners](#tls)."},
		{Key: "ciphers.N", Value: r.tlsList(prefix+"ciphers", &c.Ciphers, certificate.ParseCipher), Unset: "as for listeners", Example: "ECDHE-RSA-AES256-GCM-SHA384",
			Text: "An allowed TLS 1.2 cipher suite, as for [listeners](#tls)."},
		{Key: "OPTION", Value: ignoreOptions(IgnoredTLSOptions)},
	})
}

// tlsList returns a list value that drops unsupported versions or ciphers with a warning. Check rejects a
// list that loses all entries.
func (r *Reader) tlsList(key string, p *[]uint16, parse func(string) (uint16, error)) value {
	return listValue(r, key, p, func(v string) (uint16, error) {
		n, err := parse(v)
		if errors.Is(err, certificate.ErrUnsupported) {
			r.addAdvice(key + ": " + err.Error())
			return 0, errSkipped
		}
		return n, err
	}).neverPrint()
}

func certFile(p *certificate.Pair) *string    { return &p.CertFile }
func keyFile(p *certificate.Pair) *string     { return &p.KeyFile }
func keyPassword(p *certificate.Pair) *string { return &p.Password }

// pairValue returns the value for one field of the certificate pair at an index. Setting it creates the pair.
func (s *Secure) pairValue(index int, part func(*certificate.Pair) *string) value {
	v := setter(nil, func(text string) error {
		for len(s.Pairs) <= index {
			s.Pairs = append(s.Pairs, certificate.Pair{})
		}
		*part(&s.Pairs[index]) = text
		return nil
	})
	if index < len(s.Pairs) {
		return v.printAs(*part(&s.Pairs[index]))
	}
	return v
}

func alternativeValue(p *certificate.Alternative) value {
	return choice(p, "dns ip email uri", certificate.DNS, certificate.IP, certificate.Email, certificate.URI)
}

func parseLoginFrom(v string) (certificate.Part, error) {
	switch from := certificate.Part(v); from {
	case certificate.DistinguishedName, certificate.CommonName, certificate.SubjectAlternativeName:
		return from, nil
	case "subject_alt_name": // RabbitMQ's older name
		return certificate.SubjectAlternativeName, nil
	}
	return "", fmt.Errorf("%q must be distinguished_name, common_name or subject_alternative_name", v)
}

// On is the former name of Enabled.
//
// Deprecated: Use Enabled.
func (s *Secure) On() bool { return s.Enabled() }
