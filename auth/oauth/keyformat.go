package oauth

import (
	"crypto/x509"
	"encoding/asn1"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"

	"github.com/go-jose/go-jose/v4"
)

// A provider's certificate only carries its key, which the configuration or TLS vouches for. Its other fields are not
// read, because many providers publish some that strict parsers refuse, such as a negative serial number.

// parsePublishedKey parses a member of a key set (RFC 7517). The result has its ID even if the key is unusable.
func parsePublishedKey(raw json.RawMessage) (key jose.JSONWebKey, _ error) {
	var fields map[string]any
	if err := json.Unmarshal(raw, &fields); err != nil {
		return key, err
	}
	for _, certificateField := range []string{"x5c", "x5t", "x5t#S256", "x5u"} {
		delete(fields, certificateField)
	}

	bare, _ := json.Marshal(fields) // they were JSON
	err := key.UnmarshalJSON(bare)
	key.KeyID, _ = fields["kid"].(string)
	if err == nil && !key.IsPublic() {
		err = errors.New("it is a private or symmetric key")
	}
	return key, err
}

// parseKey parses a PEM-encoded public key or certificate.
func parseKey(b []byte) (any, error) {
	block, _ := pem.Decode(b)
	if block == nil {
		return nil, errors.New("no PEM-encoded public key found")
	}

	switch block.Type {
	case "PUBLIC KEY":
		return x509.ParsePKIXPublicKey(block.Bytes)
	case "RSA PUBLIC KEY":
		return x509.ParsePKCS1PublicKey(block.Bytes)
	case "CERTIFICATE":
		return parseKeyOfCertificate(block.Bytes)
	}
	return nil, fmt.Errorf("found a %s instead of a public key", block.Type)
}

func parseKeyOfCertificate(der []byte) (any, error) {
	var certificate struct { // the first fields of RFC 5280, section 4.1
		Signed struct {
			Version                                           int `asn1:"optional,explicit,tag:0"`
			Serial, Algorithm, Issuer, Validity, Subject, Key asn1.RawValue
		}
	}
	if _, err := asn1.Unmarshal(der, &certificate); err != nil {
		return nil, fmt.Errorf("the certificate is malformed: %w", err)
	}
	return x509.ParsePKIXPublicKey(certificate.Signed.Key.FullBytes)
}
