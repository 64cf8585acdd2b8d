// Package certificate provides the TLS configuration of listeners and outgoing connections. It loads
// certificates, keys and authorities from files, reloads them when the files change, and extracts the user
// name from a client certificate. It does not know listeners or the protocols above TLS.
package certificate

import (
	"crypto/tls"
	"errors"
	"fmt"
	"slices"
	"strings"
)

// Options configures TLS for one listener. The zero value disables TLS.
type Options struct {
	// Pairs are the listener's certificates. A client that sends a server name gets the first certificate
	// that matches it. Other clients get the first certificate.
	Pairs []Pair
	// CAFile holds the trusted client authorities and the issuers of Pairs, in PEM format.
	CAFile string
	// IssuersFile holds further issuers of Pairs. They are not trusted for client certificates.
	IssuersFile string
	// Verify requests a client certificate and rejects one that CAFile does not validate. Require also
	// rejects clients without a certificate.
	Verify, Require bool
	// Depth is the maximum number of intermediate certificates in a client's chain.
	Depth int
	// CRLCheck selects the client certificates that are looked up in revocation lists. CRLPaths are the files of
	// those lists, or directories of them.
	CRLCheck CRLCheck
	CRLPaths []string
	// Versions are the enabled TLS versions. The default is 1.2 and later.
	Versions []uint16
	// Ciphers are the cipher suites for TLS 1.2; those of TLS 1.3 are not configurable. The default is
	// defaultCipherSuites.
	Ciphers []uint16
}

// Pair names the PEM files of a certificate, with its intermediates, and of its key.
type Pair struct{ CertFile, KeyFile, Password string }

// Enabled reports whether a certificate is configured.
func (o *Options) Enabled() bool { return len(o.Pairs) > 0 }

// Validate checks o without reading any file.
func (o *Options) Validate() error {
	if !o.Enabled() {
		return errors.New("no certificate is configured: set certfile and keyfile, as in ssl_options.certfile = FILE")
	}
	for i, p := range o.Pairs {
		if p.CertFile == "" || p.KeyFile == "" {
			return fmt.Errorf("certificate %d: needs both certfile and keyfile", i+1)
		}
	}
	if o.Verify && o.CAFile == "" {
		return errors.New("verify_peer: needs cacertfile, with the CA certificates of the clients")
	}
	if o.Require && !o.Verify {
		return errors.New("fail_if_no_peer_cert: needs verify = verify_peer")
	}
	if o.CRLCheck != CRLOff && (!o.Verify || len(o.CRLPaths) == 0) {
		return errors.New("crl_check: needs verify = verify_peer, and a file or directory of revocation lists in crl_sources.1.path")
	}
	return nil
}

// versions maps RabbitMQ's names to the supported TLS versions. Older versions are insecure.
var versions = map[string]uint16{"tlsv1.2": tls.VersionTLS12, "tlsv1.3": tls.VersionTLS13}

// ErrUnsupported is returned for an unsupported TLS version or cipher suite, which is nearly always an
// insecure one.
var ErrUnsupported = errors.New("is not supported")

// ParseVersion parses RabbitMQ's name for a TLS version, such as tlsv1.3.
func ParseVersion(name string) (uint16, error) {
	if v, ok := versions[name]; ok {
		return v, nil
	}
	if slices.Contains([]string{"tlsv1.1", "tlsv1", "sslv3"}, name) {
		return 0, fmt.Errorf("%s %w", name, ErrUnsupported)
	}
	return 0, fmt.Errorf("%q is neither tlsv1.2 nor tlsv1.3", name)
}

// defaultCipherSuites returns the TLS 1.2 suites with forward secrecy and authenticated encryption.
func defaultCipherSuites() []uint16 {
	var out []uint16
	for _, c := range tls.CipherSuites() {
		if slices.Contains(c.SupportedVersions, tls.VersionTLS12) && !strings.Contains(c.Name, "_CBC_") {
			out = append(out, c.ID)
		}
	}
	return out
}

// ParseCipher parses a cipher suite's OpenSSL name, such as ECDHE-RSA-AES256-GCM-SHA384, or its IANA name,
// such as TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384. For any other suite it returns ErrUnsupported, which callers
// should expect: commonly recommended cipher lists include many unsupported suites.
func ParseCipher(name string) (uint16, error) {
	wanted := cipherKey(name)
	for _, c := range tls.CipherSuites() {
		if cipherKey(c.Name) == wanted {
			return c.ID, nil
		}
	}
	return 0, fmt.Errorf("%s %w", name, ErrUnsupported)
}

// cipherKey normalizes a cipher suite's name, so that its OpenSSL and IANA names are equal.
func cipherKey(name string) string {
	return strings.NewReplacer("TLS_", "", "_WITH_", "", "_CBC_", "", "_", "", "-", "", "POLY1305_SHA256", "POLY1305").Replace(strings.ToUpper(name))
}
