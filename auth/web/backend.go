// Package web authenticates and authorizes users against an HTTP server, with the protocol of RabbitMQ's
// rabbitmq_auth_backend_http.
package web

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"net/url"
	"strings"
	"time"

	"warren/auth"
	"warren/internal/safetext"
	"warren/mq"
)

// Config configures the server's endpoints and timeouts.
type Config struct {
	// User, VHost, Resource and Topic are the URLs for each kind of check. Only User is required if another
	// backend authorizes the users.
	User, VHost, Resource, Topic string
	// Post sends the parameters as a form instead of in the URL, which servers often log.
	Post bool
	// Timeout limits a whole request, and ConnectTimeout its connection setup.
	Timeout, ConnectTimeout time.Duration
}

const (
	responseBytesMax = 64 << 10
	idleConnsMax     = 32
	connsMax         = 256 // further requests of a crowd wait
)

// Validate returns all errors in c. If authorize is set, the authorization URLs are required.
func (c *Config) Validate(authorize bool) error {
	var errs []error
	for _, p := range []struct {
		key, url string
		required bool
	}{{"user_path", c.User, true}, {"vhost_path", c.VHost, authorize}, {"resource_path", c.Resource, authorize}, {"topic_path", c.Topic, authorize}} {
		if p.url == "" && !p.required {
			continue
		}
		if u, err := url.Parse(p.url); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			errs = append(errs, fmt.Errorf("auth_http.%s: %q is not a URL like https://host/auth", p.key, safetext.URL(p.url)))
		}
	}
	return errors.Join(errs...)
}

// Backend is an auth.Backend that queries an HTTP server. It caches no results.
type Backend struct {
	config Config
	client *http.Client
}

// New returns a Backend, which uses tlsConfig for https URLs.
func New(c Config, tlsConfig *tls.Config) *Backend {
	return &Backend{config: c, client: &http.Client{
		Timeout: c.Timeout,
		// Following a redirect would disclose the password to its target.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: c.ConnectTimeout}).DialContext,
			TLSHandshakeTimeout: c.ConnectTimeout,
			TLSClientConfig:     tlsConfig,
			MaxIdleConnsPerHost: idleConnsMax,
			MaxConnsPerHost:     connsMax,
			IdleConnTimeout:     time.Minute,
		},
	}}
}

// Close closes the idle connections.
func (b *Backend) Close() { b.client.CloseIdleConnections() }

// Login sends the username and password to the server. For a login by certificate it sends only the username.
// For an MQTT client it adds the client id and the vhost.
func (b *Backend) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	q := url.Values{"username": {c.User}}
	if c.Mechanism != "EXTERNAL" {
		q.Set("password", c.Password)
	}
	if c.ClientID != "" {
		q.Set("client_id", c.ClientID)
		q.Set("vhost", c.VHost)
	}
	tags, err := b.query(ctx, b.config.User, q)
	var denial auth.Denial
	if errors.As(err, &denial) {
		return mq.User{}, mq.LoginRefused(c.Mechanism, denial.Error())
	}
	if err != nil {
		return mq.User{}, err
	}
	r := &rights{Backend: b, user: c.User, tags: strings.Join(tags, " "), clientID: c.ClientID}
	return mq.User{Name: c.User, Tags: tags, Rights: r.From(c.Address)}, nil
}

// Authorize sends the credentials that another backend has accepted, as RabbitMQ does.
func (b *Backend) Authorize(ctx context.Context, user mq.User, c mq.Credentials) (mq.User, error) {
	c.User = user.Name
	return b.Login(ctx, c)
}

// query returns the tags that follow "allow" in the response. An error other than auth.Denial means that the
// server did not decide.
func (b *Backend) query(ctx context.Context, path string, q url.Values) (tags []string, err error) {
	status, body, err := b.send(ctx, path, q)
	if status == http.StatusRequestTimeout { // a proxy's last word on an idle connection, which has crossed the request
		b.client.CloseIdleConnections()
		status, body, err = b.send(ctx, path, q)
	}

	path = safetext.URL(path) // for errors
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	words := strings.Fields(body)
	switch {
	case status == http.StatusRequestTimeout || status == http.StatusTooManyRequests:
		return nil, fmt.Errorf("%s is overloaded: it responded with %d %s", path, status, http.StatusText(status))
	case status >= 400 && status < 500:
		return nil, auth.Denial(fmt.Sprintf("%s responded with %d %s", path, status, http.StatusText(status)))
	case status != http.StatusOK && status != http.StatusCreated:
		return nil, fmt.Errorf("%s responded with %d %s", path, status, http.StatusText(status))
	case len(words) > 0 && strings.EqualFold(words[0], "allow"):
		return normalizeTags(words[1:]), nil
	case len(words) > 0 && strings.EqualFold(words[0], "deny"):
		return nil, auth.Denial(fmt.Sprintf("%s responded with %.200q", path, strings.TrimSpace(body)))
	}
	return nil, fmt.Errorf("%s responded with %.200q, expected allow or deny", path, body)
}

// normalizeTags converts tags to lower case, as RabbitMQ does. The vhost in a tag such as administrator:VHOST
// is case-sensitive and stays unchanged.
func normalizeTags(words []string) []string {
	for i, word := range words {
		tag, vhost, hasVHost := strings.Cut(word, ":")
		if words[i] = strings.ToLower(tag); hasVHost {
			words[i] += ":" + vhost
		}
	}
	return words
}

// send returns the status and body of the server's response. Its errors omit the parameters, which may
// include the password.
func (b *Backend) send(ctx context.Context, path string, q url.Values) (int, string, error) {
	method, body := http.MethodGet, ""
	if b.config.Post {
		method, body = http.MethodPost, q.Encode()
	} else if strings.Contains(path, "?") {
		path += "&" + q.Encode()
	} else {
		path += "?" + q.Encode()
	}
	r, err := http.NewRequestWithContext(ctx, method, path, strings.NewReader(body))
	if err != nil {
		return 0, "", errors.New("is not a URL")
	}
	if b.config.Post {
		r.Header.Set("Content-Type", "application/x-www-form-urlencoded")

		// The request changes nothing, so net/http may repeat it if the server has closed the idle connection. An empty key is not sent.
		r.Header["Idempotency-Key"] = nil
	}
	start := time.Now()
	resp, err := b.client.Do(r)
	if err != nil {
		return 0, "", b.sanitizeError(err, start)
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, responseBytesMax))
	if err != nil {
		return 0, "", b.sanitizeError(err, start)
	}
	return resp.StatusCode, string(text), nil
}

// sanitizeError removes the URL from err. It also removes the error's type, so that callers do not mistake
// the server's timeout for their own.
func (b *Backend) sanitizeError(err error, start time.Time) error {
	var u *url.Error
	if errors.As(err, &u) {
		err = u.Err
	}
	var timeoutErr interface{ Timeout() bool }
	if errors.As(err, &timeoutErr) && timeoutErr.Timeout() {
		b.client.CloseIdleConnections() // the server may have moved, and each idle connection would time out too
		return fmt.Errorf("no response within %v", time.Since(start).Round(time.Millisecond))
	}
	return errors.New(err.Error())
}
