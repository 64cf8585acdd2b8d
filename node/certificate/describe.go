package certificate

import (
	"crypto/tls"
	"strings"
	"time"

	"warren/management/api"
)

// DescribeConnection returns a connection's negotiated TLS parameters for operators. s is nil for a plaintext
// connection.
func DescribeConnection(s *tls.ConnectionState) (out api.ConnectionTLS) {
	if s == nil {
		return out
	}
	set := func(to **string, text string) { *to = &text }
	set(&out.Protocol, strings.ToLower(strings.NewReplacer("TLS ", "tlsv").Replace(tls.VersionName(s.Version))))
	// The name has the form TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384, or TLS_AES_256_GCM_SHA384 for suites that
	// do not specify a key exchange.
	name := strings.ToLower(strings.TrimPrefix(tls.CipherSuiteName(s.CipherSuite), "TLS_"))
	exchange, cipher, found := strings.Cut(name, "_with_")
	if !found {
		exchange, cipher = "any", name
	}
	hash := "aead"
	if at := strings.LastIndex(cipher, "_sha"); at > 0 {
		if strings.Contains(cipher, "_cbc") {
			hash = cipher[at+1:]
		}
		cipher = cipher[:at]
	}
	set(&out.KeyExchange, exchange)
	set(&out.Cipher, cipher)
	set(&out.Hash, hash)
	if len(s.PeerCertificates) > 0 {
		c := s.PeerCertificates[0]
		set(&out.Subject, Subject(c))
		set(&out.Issuer, Issuer(c))
		set(&out.Validity, c.NotBefore.UTC().Format(time.RFC3339)+" - "+c.NotAfter.UTC().Format(time.RFC3339))
		set(&out.Serial, c.SerialNumber.String())
	}
	return out
}
