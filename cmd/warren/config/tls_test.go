package config

import (
	"crypto/tls"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/spf13/pflag"

	"warren/node/certificate"
	"warren/node/settings"
)

func TestTLSKeys(t *testing.T) {
	c := settings.Default()
	err := readText(&c, "rabbitmq.conf", `
listeners.tcp = none
listeners.ssl.default = 5671
listeners.ssl.inside = 10.0.0.1:5681
ssl_options.cacertfile = /ca.pem
ssl_options.certfile = /server.pem
ssl_options.keyfile = /server.key
ssl_options.password = secret
ssl_options.verify = verify_peer
ssl_options.fail_if_no_peer_cert = true
ssl_options.depth = 2
ssl_options.versions.1 = tlsv1.3
ssl_options.versions.2 = tlsv1.1
ssl_options.ciphers.1 = ECDHE-RSA-AES256-GCM-SHA384
ssl_options.ciphers.2 = DHE-RSA-AES256-SHA
ssl_options.honor_cipher_order = true
ssl_options.certificates.b.example.com.certfile = /b.pem
ssl_options.certificates.b.example.com.keyfile = /b.key
management.ssl.ip = 127.0.0.1
management.ssl.certfile = /web.pem
management.ssl.keyfile = /web.key
auth_mechanisms.1 = PLAIN
auth_mechanisms.2 = EXTERNAL
ssl_cert_login_from = subject_alternative_name
ssl_cert_login_san_type = email
ssl_cert_login_san_index = 1
`)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	amqp := settings.Secure{Listen: ":5671,10.0.0.1:5681", Options: certificate.Options{
		Pairs:  []certificate.Pair{{CertFile: "/server.pem", KeyFile: "/server.key", Password: "secret"}, {CertFile: "/b.pem", KeyFile: "/b.key"}},
		CAFile: "/ca.pem", Verify: true, Require: true, Depth: 2,
		Versions: []uint16{tls.VersionTLS13}, Ciphers: []uint16{tls.TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384},
	}}
	if !reflect.DeepEqual(c.AMQPTLS, amqp) {
		t.Errorf("AMQP: got  %+v\nwant %+v", c.AMQPTLS, amqp)
	}
	http := settings.Secure{Listen: "127.0.0.1:15671", Options: certificate.Options{Pairs: []certificate.Pair{{CertFile: "/web.pem", KeyFile: "/web.key"}}, Depth: 10}}
	if !reflect.DeepEqual(c.HTTPTLS, http) {
		t.Errorf("HTTP: got  %+v\nwant %+v", c.HTTPTLS, http)
	}
	if c.AMQPListen != "" {
		t.Errorf("plaintext AMQP listener = %s, want none", c.AMQPListen)
	}
	if want := (certificate.Naming{From: certificate.SubjectAlternativeName, Alternative: certificate.Email, Index: 1}); c.Certificates != want {
		t.Errorf("certificate login settings = %+v, want %+v", c.Certificates, want)
	}
	if want := []string{"PLAIN", "EXTERNAL"}; !slices.Equal(c.Mechanisms, want) {
		t.Errorf("mechanisms %q, want %q", c.Mechanisms, want)
	}
	if want := []string{"ssl_options.honor_cipher_order"}; !slices.Equal(c.Unused, want) {
		t.Errorf("unused keys = %q, want %q", c.Unused, want)
	}
	for _, want := range []string{"tlsv1.1 is not supported", "DHE-RSA-AES256-SHA is not supported"} {
		if !strings.Contains(strings.Join(c.Advice, "\n"), want) {
			t.Errorf("warnings = %q, want one containing %q", c.Advice, want)
		}
	}
}

func TestTLSChangesPlaintextDefaults(t *testing.T) {
	flags := pflag.NewFlagSet("server", pflag.ContinueOnError)
	AddFlags(flags)
	for _, tt := range []struct{ vars, http, metrics string }{
		{"", ":15672", ":15692"},
		{"WARREN_HTTPS_LISTEN=15671", "127.0.0.1:15672", ":15692"},
		{"WARREN_HTTPS_LISTEN=15671 WARREN_HTTP_LISTEN=15672", ":15672", ":15692"},
	} {
		env := map[string]string{"WARREN_TLS_CERT": "/c.pem", "WARREN_TLS_KEY": "/c.key", "WARREN_AMQPS_LISTEN": "5671"}
		for pair := range strings.FieldsSeq(tt.vars) {
			name, value, _ := strings.Cut(pair, "=")
			env[name] = value
		}
		c, err := Load(flags, func(name string) string { return env[name] })
		if err != nil {
			t.Fatalf("%s: %v", tt.vars, err)
		}
		if c.HTTPListen != tt.http || c.MetricsListen != tt.metrics {
			t.Errorf("%q: HTTP on %s and metrics on %s, want %s and %s", tt.vars, c.HTTPListen, c.MetricsListen, tt.http, tt.metrics)
		}
		if c.HTTPTLS.Listen != "" && c.HTTPTLS.Pairs[0].CertFile != "/c.pem" {
			t.Errorf("%q: HTTPS does not use the AMQP certificate: %+v", tt.vars, c.HTTPTLS)
		}
	}
}

func TestInvalidTLSSettings(t *testing.T) {
	for text, want := range map[string]string{
		"listeners.tcp = 5672":                               "set an address with listeners.tcp.default",
		"ssl_options.verify = peer":                          `"peer" must be verify_peer or verify_none`,
		"ssl_options.versions.1 = 1.3":                       `"1.3" is neither tlsv1.2 nor tlsv1.3`,
		"ssl_options.certfil = x":                            `the nearest known one is "ssl_options.certfile"`,
		"auth_mechanisms.1 = EXTERNL":                        `"EXTERNL" must be PLAIN, AMQPLAIN, ANONYMOUS or EXTERNAL`,
		"ssl_cert_login_from = cn":                           "must be distinguished_name",
		"ssl_cert_login_san_type = other_name":               "must be dns, ip, email or uri",
		"listeners.ssl.default = 5671":                       "no certificate is configured",
		"listeners.tcp = none":                               "no plain or TLS listener is configured",
		"management.ssl.port = 15671\nssl_options.depth = 1": "no certificate is configured",
	} {
		c := settings.Default()
		err := readText(&c, "f", text)
		if err == nil {
			err = c.Validate()
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q in it", text, err, want)
		}
	}
}

func TestIgnoredTLSKeysReported(t *testing.T) {
	for _, key := range []string{
		"management.ssl.backlog", "management.ssl.shutdown_timeout", "prometheus.ssl.backlog", "prometheus.ssl.shutdown_timeout",
	} {
		c := settings.Default()
		if err := readText(&c, "rabbitmq.conf", key+" = 1"); err != nil || !slices.Equal(c.Unused, []string{key}) {
			t.Errorf("%s: got %v, unused keys = %q", key, err, c.Unused)
		}
	}
}

func TestRevocationKeys(t *testing.T) {
	c := settings.Default()
	err := readText(&c, "rabbitmq.conf", "ssl_options.crl_check = peer\nssl_options.crl_sources.0 = dir\nssl_options.crl_sources.0.path = /lists")
	if err != nil || c.AMQPTLS.CRLCheck != certificate.CRLPeer || !slices.Equal(c.AMQPTLS.CRLPaths, []string{"/lists"}) {
		t.Errorf("got %+v, %v", c.AMQPTLS, err)
	}
}

func TestMalformedRevocationSourceMattersOnlyWithTheCheck(t *testing.T) {
	check := func(c *settings.Config, text string) error {
		r := newConfigReader(c, func(string) string { return "" })
		return errors.Join(r.parseAndApply("rabbitmq.conf", text), r.table.Check())
	}
	for _, key := range []string{"ssl_options.crl_sources", "ssl_options.crl_sources.2.file"} {
		text := "ssl_options.crl_sources.1.path = /lists\n" + key + " = /more\n"
		off, on := settings.Default(), settings.Default()
		if err := check(&off, text); err != nil || !strings.Contains(fmt.Sprint(off.Advice), key+" is not") {
			t.Errorf("%s without the check: got %v and %q", key, err, off.Advice)
		}
		if err := check(&on, text+"ssl_options.crl_check = peer"); !strings.Contains(fmt.Sprint(err), key+" is not") {
			t.Errorf("%s with the check: got %v", key, err)
		}
	}
}
