package site

import (
	"bytes"
	"cmp"
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"sync"
	"time"

	"warren/bridge/dial"
	"warren/bridge/uri"
	"warren/broker/standby"
	"warren/management/api"
)

const (
	// idleConnectionsMax keeps a connection for each request of a round.
	idleConnectionsMax = 32
	// idleTimeout is shorter than the server's, so that a request rarely meets a connection that is closing.
	idleTimeout = 30 * time.Second
	// transportsMax limits the URLs whose connections are kept.
	transportsMax   = 64
	refusalBytesMax = 4 << 10
)

// client requests the feed of another cluster, within the rules for links. It is safe for concurrent use.
type client struct {
	dialer *dial.Dialer
	proxy  func(*http.Request) (*url.URL, error) // as in http.Transport

	mu         sync.Mutex
	transports map[string]*http.Transport // by URL, which holds the TLS options
}

// parse returns a URL that this node may connect to.
func (c *client) parse(url string) (uri.HTTP, error) {
	u, err := uri.ParseHTTP(url)
	if err != nil {
		return u, err
	}
	return u, c.dialer.Check(u.Endpoint, "")
}

// checkURL implements standby.Node.CheckURL.
func (c *client) checkURL(url string, allowHTTP bool) error {
	u, err := c.parse(url)
	if err != nil {
		return err
	}
	if !u.Endpoint.HasLogin() && u.Endpoint.Options().TLS.CertFile == "" {
		return fmt.Errorf("%s has no login: put USER:PASSWORD@ before the host, for a user with the tag standby", u.Base)
	}
	if err := u.CheckConfidential(); err != nil && !allowHTTP {
		return fmt.Errorf("%w, or pass --allow-http to standby follow", err)
	}
	return nil
}

// post implements standby.Node.Post.
func (c *client) post(ctx context.Context, url string, request []byte) (io.ReadCloser, error) {
	u, err := c.parse(url)
	if err != nil {
		return nil, err
	}
	req, err := c.newRequest(ctx, u, request)
	if err != nil {
		return nil, err
	}
	transport := c.transportFor(url, u.Endpoint)
	resp, err := transport.RoundTrip(req) // unlike an http.Client, it follows no redirects
	if err != nil {
		transport.CloseIdleConnections() // after a partition, each of them would stall another request
		if isTLSRefusal(err) {
			return nil, fmt.Errorf("%w (%w)", standby.ErrRefused, err)
		}
		return nil, err
	}
	if resp.StatusCode != http.StatusOK {
		defer resp.Body.Close()
		if resp.Header.Get(api.PassiveHeader) != "" {
			return nil, fmt.Errorf("%w; %w", responseError(resp), standby.ErrPassive)
		}
		return nil, responseError(resp)
	}
	return resp.Body, nil
}

func (c *client) newRequest(ctx context.Context, u uri.HTTP, body []byte) (*http.Request, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodPost, u.Base+api.StandbyFeedPath, bytes.NewReader(body))
	if err != nil {
		return nil, err
	}
	req.Header.Set("Content-Type", "application/octet-stream")
	if !u.Endpoint.HasLogin() { // the client certificate names the user
		return req, nil
	}
	user, password, err := c.dialer.Rules().Login(u.Endpoint)
	if err != nil {
		return nil, err
	}
	req.SetBasicAuth(user, password)
	return req, nil
}

// isTLSRefusal reports whether a server has answered, but one side does not accept the other's certificate.
func isTLSRefusal(err error) bool {
	_, unverified := errors.AsType[*tls.CertificateVerificationError](err)
	return unverified || strings.Contains(err.Error(), "x509: ") || strings.Contains(err.Error(), "remote error: tls: ") // alerts have no exported type
}

// responseError explains a status other than 200.
func responseError(resp *http.Response) error {
	var body struct{ Reason string }
	_ = json.NewDecoder(io.LimitReader(resp.Body, refusalBytesMax)).Decode(&body) // a proxy gives no reason
	status := fmt.Sprintf("status %d, %.300q", resp.StatusCode, cmp.Or(body.Reason, http.StatusText(resp.StatusCode)))
	switch resp.StatusCode {
	case http.StatusUnauthorized, http.StatusForbidden:
		return fmt.Errorf("%w (%s): check the password, and that the user has the tag standby", standby.ErrRefused, status)
	case http.StatusTooManyRequests:
		return fmt.Errorf("%w (%s)", standby.ErrRefused, status)
	case http.StatusNotFound:
		return fmt.Errorf("%w (%s): check that this is the management port of Warren, in a version that supports a standby", standby.ErrRefused, status)
	}
	if resp.Header.Get("Location") != "" {
		return fmt.Errorf("%w (%s): redirects are not followed, so give the final address", standby.ErrRefused, status)
	}
	return errors.New(status)
}

func (c *client) transportFor(url string, endpoint uri.URI) *http.Transport {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.transports[url]; t != nil {
		return t
	}
	if c.transports == nil || len(c.transports) == transportsMax {
		c.transports = map[string]*http.Transport{} // the connections of the others end with idleTimeout
	}
	connect := func(ctx context.Context, _, _ string) (net.Conn, error) { return c.connect(ctx, endpoint) }
	c.transports[url] = &http.Transport{
		DialContext:         connect,
		DialTLSContext:      connect,
		DisableCompression:  true,
		MaxIdleConnsPerHost: idleConnectionsMax,
		IdleConnTimeout:     idleTimeout,
	}
	return c.transports[url]
}

// connect uses no proxy for plain HTTP, because it could read the messages.
func (c *client) connect(ctx context.Context, endpoint uri.URI) (net.Conn, error) {
	// The environment's proxy belongs to the machine's network.
	if c.dialer.Network != nil || !endpoint.IsSecure() {
		return c.dialer.DialEndpoint(ctx, endpoint, nil)
	}
	proxy, err := c.proxy(&http.Request{URL: &url.URL{Scheme: "https", Host: endpoint.Address()}})
	if err != nil {
		return nil, errors.New("HTTPS_PROXY is malformed: write http://HOST:PORT") // err may have its password
	}
	return c.dialer.DialEndpoint(ctx, endpoint, proxy)
}

// disconnect implements standby.Node.Disconnect.
func (c *client) disconnect(url string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t := c.transports[url]; t != nil {
		t.CloseIdleConnections()
	}
}

func (c *client) closeIdleConnections() {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, t := range c.transports {
		t.CloseIdleConnections()
	}
}
