package oauth

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strings"

	"warren/internal/textfile"
)

// responseBytesMax limits the size of a provider's response.
const responseBytesMax = 1 << 20

// fetcher makes HTTP requests to an identity provider.
type fetcher struct{ client *http.Client }

// newFetcher returns a fetcher with the TLS settings of p.
func newFetcher(p *Provider) (*fetcher, error) {
	transport := http.DefaultTransport.(*http.Transport).Clone()
	transport.DisableKeepAlives = true // requests are rare, and one for a token cannot be repeated if its connection has timed out
	transport.TLSClientConfig = &tls.Config{MinVersion: tls.VersionTLS12, InsecureSkipVerify: p.Unverified}
	if p.Depth != nil && !p.Unverified {
		transport.TLSClientConfig.VerifyConnection = func(s tls.ConnectionState) error { return checkDepth(s.VerifiedChains, *p.Depth) }
	}
	if p.CAFile != "" {
		b, err := textfile.Read(p.CAFile, responseBytesMax)
		if err != nil {
			return nil, fmt.Errorf("read %w", err)
		}
		transport.TLSClientConfig.RootCAs = x509.NewCertPool()
		if !transport.TLSClientConfig.RootCAs.AppendCertsFromPEM(b) {
			return nil, fmt.Errorf("%s: no PEM-encoded certificate found", p.CAFile)
		}
	}
	return &fetcher{&http.Client{Transport: transport, Timeout: requestTimeout, CheckRedirect: func(r *http.Request, via []*http.Request) error {
		if len(via) > 3 {
			return errors.New("too many redirects")
		}
		return checkSecureURL(r.URL.String())
	}}}, nil
}

// checkDepth returns an error if every chain has more than depth intermediate certificates.
func checkDepth(chains [][]*x509.Certificate, depth int) error {
	if slices.ContainsFunc(chains, func(chain []*x509.Certificate) bool { return len(chain)-2 <= depth }) {
		return nil
	}
	return fmt.Errorf("the provider's certificate has more than %d intermediate certificates (https.depth)", depth)
}

// discoveryDocument is a provider's metadata (OpenID Connect Discovery 1.0, section 3).
type discoveryDocument struct {
	Issuer                string `json:"issuer"`
	KeysURI               string `json:"jwks_uri"`
	AuthorizationEndpoint string `json:"authorization_endpoint"`
	TokenEndpoint         string `json:"token_endpoint"`
}

// discover fetches the provider's discovery document, applies the configured overrides and validates its
// URLs.
func (f *fetcher) discover(ctx context.Context, p *Provider) (d discoveryDocument, err error) {
	if err := f.getJSON(ctx, p.discoveryURL(), &d); err != nil {
		return d, err
	}
	isOtherIssuer := strings.TrimSuffix(d.Issuer, "/") != strings.TrimSuffix(p.Issuer, "/")
	if isSet(p.VerifyDiscoveredIssuer) && isOtherIssuer {
		return d, fmt.Errorf("%s names the issuer %.200q instead of %q (discovery.verify_issuer)", p.discoveryURL(), d.Issuer, p.Issuer)
	}

	d.AuthorizationEndpoint = cmp.Or(p.AuthorizationEndpoint, d.AuthorizationEndpoint)
	d.TokenEndpoint = cmp.Or(p.TokenEndpoint, d.TokenEndpoint)
	for _, address := range []string{d.KeysURI, d.AuthorizationEndpoint, d.TokenEndpoint} {
		if address == "" || isSet(p.AllowDiscoveredHTTP) {
			continue
		}
		if err := checkSecureURL(address); err != nil {
			return d, fmt.Errorf("%s: %w", p.discoveryURL(), err)
		}
	}
	return d, nil
}

// getJSON fetches address and decodes the response into dst.
func (f *fetcher) getJSON(ctx context.Context, address string, dst any) error {
	r, err := http.NewRequestWithContext(ctx, http.MethodGet, address, nil)
	if err != nil {
		return err
	}
	r.Header.Set("Accept", "application/json")
	resp, err := f.client.Do(r)
	if err != nil {
		return err // already includes the URL
	}
	defer resp.Body.Close()
	if resp.StatusCode != http.StatusOK {
		return fmt.Errorf("%s responded with %s", address, resp.Status)
	}
	if err := json.NewDecoder(io.LimitReader(resp.Body, responseBytesMax)).Decode(dst); err != nil {
		return fmt.Errorf("invalid response from %s: %w", address, err)
	}
	return nil
}
