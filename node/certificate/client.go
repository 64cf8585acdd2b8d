package certificate

import (
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"slices"

	"warren/internal/textfile"
)

// Client says what this node shows and trusts where it is itself the client, as of a server that
// knows users.
type Client struct {
	// Pair is shown to a server that asks for a certificate. Empty shows none.
	Pair Pair
	// CAFile has the authorities of the servers, and the issuers of Pair. Empty stands for those that
	// this machine trusts.
	CAFile string
	// Anybody trusts every server, whatever its certificate says.
	Anybody bool
	// ServerName is the name that the server's certificate has. Empty stands for the host that is
	// connected to.
	ServerName string
	// Depth is how many certificates may stand between a server's and its authority's.
	Depth int
	// Versions and Ciphers are as for a listener.
	Versions, Ciphers []uint16
}

// Config reads the files. That of the node's own certificate is read again for each connection.
func (c *Client) Config() (*tls.Config, error) {
	out := &tls.Config{MinVersion: tls.VersionTLS12, CipherSuites: c.Ciphers, ServerName: c.ServerName, InsecureSkipVerify: c.Anybody}
	if len(c.Versions) > 0 {
		out.MinVersion, out.MaxVersion = slices.Min(c.Versions), slices.Max(c.Versions)
	}
	if c.CAFile != "" {
		authorities, err := c.readAuthorities()
		if err != nil {
			return nil, err
		}
		out.RootCAs = x509.NewCertPool()
		for _, a := range authorities {
			out.RootCAs.AddCert(a)
		}
	}
	if !c.Anybody {
		out.VerifyConnection = func(s tls.ConnectionState) error { return checkDepth(s.VerifiedChains, c.Depth) }
	}
	if c.Pair == (Pair{}) {
		return out, nil
	}
	if c.Pair.CertFile == "" || c.Pair.KeyFile == "" {
		return nil, errors.New("a certificate needs both certfile and keyfile")
	}
	out.GetClientCertificate = func(*tls.CertificateRequestInfo) (*tls.Certificate, error) { return c.readChain() }
	_, err := c.readChain()
	return out, err
}

// readAuthorities reads CAFile.
func (c *Client) readAuthorities() ([]*x509.Certificate, error) {
	text, err := textfile.Read(c.CAFile, fileBytesMax)
	if err != nil {
		return nil, fmt.Errorf("read %w", err)
	}
	return parseAuthorities(c.CAFile, text)
}

// readChain reads the node's certificate and its issuers. A new certificate may have new issuers.
func (c *Client) readChain() (*tls.Certificate, error) {
	cert, err := c.Pair.read()
	if err != nil || c.CAFile == "" || len(cert.Certificate) > 1 {
		return cert, err
	}
	authorities, err := c.readAuthorities()
	completeChain(cert, authorities)
	return cert, err
}

// read makes a certificate out of the files of p as they are now.
func (p *Pair) read() (*tls.Certificate, error) {
	cert, err := textfile.Read(p.CertFile, fileBytesMax)
	if err != nil {
		return nil, fmt.Errorf("read %w", err)
	}
	key, err := textfile.Read(p.KeyFile, fileBytesMax)
	if err != nil {
		return nil, fmt.Errorf("read %w", err)
	}
	out, err := p.parse(cert, key)
	return &out, err
}

// checkDepth refuses a certificate if more than depth others stand between it and its authority, in
// each of its chains.
func checkDepth(chains [][]*x509.Certificate, depth int) error {
	if slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool { return len(chain)-2 <= depth }) {
		return nil
	}
	return fmt.Errorf("the peer's certificate chain has more than %d intermediate certificates", depth)
}
