package certificate

import (
	"crypto"
	"crypto/tls"
	"crypto/x509"
	"encoding/pem"
	"errors"
	"fmt"
	"strings"

	"github.com/youmark/pkcs8"
)

// parse builds a certificate from the contents of the files of p.
func (p *Pair) parse(cert, key []byte) (tls.Certificate, error) {
	chain, err := parseCertificates(cert)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", p.CertFile, err)
	}
	private, err := parseKey(key, p.Password)
	if err != nil {
		return tls.Certificate{}, fmt.Errorf("%s: %w", p.KeyFile, err)
	}
	public, ok := chain[0].PublicKey.(interface{ Equal(crypto.PublicKey) bool })
	if !ok || !public.Equal(private.Public()) {
		return tls.Certificate{}, fmt.Errorf("the key in %s does not match the first certificate in %s", p.KeyFile, p.CertFile)
	}
	out := tls.Certificate{PrivateKey: private, Leaf: chain[0]}
	for _, c := range chain {
		out.Certificate = append(out.Certificate, c.Raw)
	}
	return out, nil
}

// parseCertificates returns the certificates in a PEM file. It fails if there is none.
func parseCertificates(b []byte) (all []*x509.Certificate, err error) {
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if block.Type != "CERTIFICATE" {
			continue
		}
		c, err := x509.ParseCertificate(block.Bytes)
		if err != nil {
			return nil, err
		}
		all = append(all, c)
	}
	if len(all) == 0 {
		return nil, errors.New("the file contains no certificate; it must be in PEM format, with a line -----BEGIN CERTIFICATE-----")
	}
	return all, nil
}

// parseKey returns the private key in a PEM file, in any format that OpenSSL writes.
func parseKey(b []byte, password string) (crypto.Signer, error) {
	for block, rest := pem.Decode(b); block != nil; block, rest = pem.Decode(rest) {
		if !strings.HasSuffix(block.Type, "PRIVATE KEY") {
			continue // OpenSSL writes curve parameters before a key
		}
		der, err := decrypt(block, password)
		if err != nil {
			return nil, err
		}
		return parseSigner(der)
	}
	return nil, errors.New("the file contains no private key; it must be in PEM format, with a line such as -----BEGIN PRIVATE KEY-----")
}

// decrypt returns the unencrypted key in a PEM block.
func decrypt(block *pem.Block, password string) ([]byte, error) {
	//lint:ignore SA1019 OpenSSL 1 writes such files, and an attacker who can modify one can also replace it
	legacy := x509.IsEncryptedPEMBlock(block)
	if !legacy && block.Type != "ENCRYPTED PRIVATE KEY" {
		return block.Bytes, nil
	}
	if password == "" {
		return nil, errors.New("the key is encrypted: set its password")
	}
	var der []byte
	var err error
	if legacy {
		//lint:ignore SA1019 see above
		der, err = x509.DecryptPEMBlock(block, []byte(password))
	} else {
		var key any
		if key, err = pkcs8.ParsePKCS8PrivateKey(block.Bytes, []byte(password)); err == nil {
			der, err = x509.MarshalPKCS8PrivateKey(key)
		}
	}
	if err != nil {
		return nil, fmt.Errorf("the key cannot be decrypted with the configured password: %w", err)
	}
	return der, nil
}

func parseSigner(der []byte) (crypto.Signer, error) {
	parsers := []func([]byte) (any, error){
		x509.ParsePKCS8PrivateKey,
		func(b []byte) (any, error) { return x509.ParsePKCS1PrivateKey(b) },
		func(b []byte) (any, error) { return x509.ParseECPrivateKey(b) },
	}
	for _, parse := range parsers {
		if key, err := parse(der); err == nil {
			if s, ok := key.(crypto.Signer); ok {
				return s, nil
			}
		}
	}
	return nil, errors.New("unsupported private key type: use RSA, ECDSA or Ed25519")
}
