package certificate

import (
	"crypto/x509"
	"crypto/x509/pkix"
	"encoding/asn1"
	"errors"
	"fmt"
	"strings"
)

// Naming selects the field of a client certificate that is the user name. The zero value uses the subject.
type Naming struct {
	From Part
	// If From is SubjectAlternativeName, Alternative selects the type of name, and Index selects one name of
	// that type, starting at 0.
	Alternative Alternative
	Index       int
}

// Part is a certificate field that can name a user. The values are RabbitMQ's.
type Part string

// Supported values of Part.
const (
	DistinguishedName      Part = "distinguished_name"
	CommonName             Part = "common_name"
	SubjectAlternativeName Part = "subject_alternative_name"
)

// Alternative is a type of subject alternative name. The values are RabbitMQ's.
type Alternative string

// Supported values of Alternative. RabbitMQ's other_name is omitted because it has no standard format.
const (
	DNS   Alternative = "dns"
	IP    Alternative = "ip"
	Email Alternative = "email"
	URI   Alternative = "uri"
)

// UserName returns the user name in a certificate.
func (n Naming) UserName(c *x509.Certificate) (string, error) {
	switch n.From {
	case CommonName:
		var commonNames []string
		for _, a := range c.Subject.Names {
			if a.Type.Equal(oidCommonName) {
				commonNames = append(commonNames, fmt.Sprint(a.Value))
			}
		}
		if len(commonNames) == 0 {
			return "", fmt.Errorf("the certificate of %s has no common name", Subject(c))
		}
		return strings.Join(commonNames, ","), nil
	case SubjectAlternativeName:
		names := n.alternativeNames(c)
		if n.Index >= len(names) {
			return "", fmt.Errorf("the certificate of %s has %d subject alternative names of type %s, so index %d (zero-based) does not exist",
				Subject(c), len(names), n.Alternative, n.Index)
		}
		return names[n.Index], nil
	}
	if name := Subject(c); name != "" {
		return name, nil
	}
	return "", errors.New("the certificate has no subject to use as the username: set ssl_cert_login_from to another field")
}

func (n Naming) alternativeNames(c *x509.Certificate) (names []string) {
	switch n.Alternative {
	case IP:
		for _, ip := range c.IPAddresses {
			names = append(names, ip.String())
		}
	case Email:
		names = c.EmailAddresses
	case URI:
		for _, u := range c.URIs {
			names = append(names, u.String())
		}
	default:
		names = c.DNSNames
	}
	return names
}

var oidCommonName = asn1.ObjectIdentifier{2, 5, 4, 3}

// attributeNames maps OIDs to the short names used by RFC 4514 and RabbitMQ.
var attributeNames = map[string]string{
	"2.5.4.3": "CN", "2.5.4.4": "SN", "2.5.4.5": "SERIALNUMBER", "2.5.4.6": "C", "2.5.4.7": "L", "2.5.4.8": "ST", "2.5.4.9": "STREET",
	"2.5.4.10": "O", "2.5.4.11": "OU", "2.5.4.12": "TITLE", "2.5.4.42": "GIVENNAME", "2.5.4.43": "INITIALS",
	"2.5.4.44": "GENERATIONQUALIFIER", "2.5.4.65": "PSEUDONYM", "1.2.840.113549.1.9.1": "EMAILADDRESS",
	"0.9.2342.19200300.100.1.25": "DC", "0.9.2342.19200300.100.1.1": "UID",
}

// Subject returns a certificate's subject in the format of RFC 4514 and RabbitMQ, such as
// CN=client,O=Example.
func Subject(c *x509.Certificate) string { return formatDistinguishedName(c.RawSubject) }

// Issuer returns a certificate's issuer in the same format as Subject.
func Issuer(c *x509.Certificate) string { return formatDistinguishedName(c.RawIssuer) }

func formatDistinguishedName(raw []byte) string {
	var seq pkix.RDNSequence
	if _, err := asn1.Unmarshal(raw, &seq); err != nil {
		return "" // x509 has parsed the same bytes
	}
	parts := make([]string, len(seq))
	for i, set := range seq {
		values := make([]string, len(set))
		for j, a := range set {
			name := a.Type.String()
			if short, ok := attributeNames[name]; ok {
				name = short
			}
			values[j] = name + "=" + escape(fmt.Sprint(a.Value))
		}
		parts[len(seq)-1-i] = strings.Join(values, "+")
	}
	return strings.Join(parts, ",")
}

// escape escapes a value as in RFC 4514, section 2.4. Like RabbitMQ, it hex-encodes bytes that are not
// printable ASCII, which RFC 4514 allows.
func escape(v string) string {
	var b strings.Builder
	for i := range len(v) {
		switch c := v[i]; {
		case c < ' ' || c > '}':
			fmt.Fprintf(&b, `\%02X`, c)
		case strings.IndexByte(`"+,;<>\`, c) >= 0, i == 0 && (c == ' ' || c == '#'), i == len(v)-1 && c == ' ':
			b.WriteByte('\\')
			b.WriteByte(c)
		default:
			b.WriteByte(c)
		}
	}
	return b.String()
}
