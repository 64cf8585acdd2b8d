// Package web asks an HTTP server who a user is and what it may, in the words of RabbitMQ's
// rabbitmq_auth_backend_http. It does not know what logs in, nor for what.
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

// Config says whom to ask, and how.
type Config struct {
	// User, VHost, Resource and Topic are the URLs for each kind of question. All but the first
	// may be missing, if another backend says what users may.
	User, VHost, Resource, Topic string
	// Post sends questions as a form, and not in the URL, which servers like to log.
	Post bool
	// Timeout is how long an answer may take, and ConnectTimeout the connection alone.
	Timeout, ConnectTimeout time.Duration
}

const (
	responseBytesMax = 64 << 10
	// idleMax is how many connections are kept for the next question.
	idleMax = 32
)

// Validate reports what is wrong with c. With authorize it is to say what users may.
func (c *Config) Validate(authorize bool) error {
	var errs []error
	for _, p := range []struct {
		key, url string
		needed   bool
	}{{"user_path", c.User, true}, {"vhost_path", c.VHost, authorize}, {"resource_path", c.Resource, authorize}, {"topic_path", c.Topic, authorize}} {
		if p.url == "" && !p.needed {
			continue
		}
		if u, err := url.Parse(p.url); err != nil || u.Host == "" || u.Scheme != "http" && u.Scheme != "https" {
			errs = append(errs, fmt.Errorf("auth_http.%s: %q is not a URL like https://host/auth", p.key, safetext.URL(p.url)))
		}
	}
	return errors.Join(errs...)
}

// Backend asks the server. It keeps nothing that it is told.
type Backend struct {
	config Config
	client *http.Client
}

// New returns a Backend, which speaks TLS as secure says where a URL begins with https.
func New(c Config, tlsConfig *tls.Config) *Backend {
	return &Backend{config: c, client: &http.Client{
		Timeout: c.Timeout,
		// Whoever a redirect names would be shown the password.
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse },
		Transport: &http.Transport{
			DialContext:         (&net.Dialer{Timeout: c.ConnectTimeout}).DialContext,
			TLSHandshakeTimeout: c.ConnectTimeout,
			TLSClientConfig:     tlsConfig,
			MaxIdleConnsPerHost: idleMax,
			IdleConnTimeout:     time.Minute,
		},
	}}
}

// Close gives up the connections that are kept.
func (b *Backend) Close() { b.client.CloseIdleConnections() }

// Login shows the server a name and a password; the name alone for who has a certificate.
func (b *Backend) Login(ctx context.Context, c mq.Credentials) (mq.User, error) {
	q := url.Values{"username": {c.User}}
	if c.Mechanism != "EXTERNAL" {
		q.Set("password", c.Password)
	}
	tags, err := b.query(ctx, b.config.User, q)
	var denial auth.No
	if errors.As(err, &denial) {
		return mq.User{}, mq.LoginRefused(c.Mechanism, denial.Error())
	}
	if err != nil {
		return mq.User{}, err
	}
	r := &rights{Backend: b, user: c.User, tags: strings.Join(tags, " ")}
	return mq.User{Name: c.User, Tags: tags, Rights: r.From(c.Address)}, nil
}

// Authorize shows the server what another backend was shown, as RabbitMQ does.
func (b *Backend) Authorize(ctx context.Context, user mq.User, c mq.Credentials) (mq.User, error) {
	c.User = user.Name
	return b.Login(ctx, c)
}

// query returns what follows an "allow". An error other than an auth.No says that the server has
// not decided.
func (b *Backend) query(ctx context.Context, path string, q url.Values) (tags []string, err error) {
	status, body, err := b.send(ctx, path, q)
	path = safetext.URL(path) // for errors
	if err != nil {
		return nil, fmt.Errorf("%s: %w", path, err)
	}
	words := strings.Fields(body)
	switch {
	case status == http.StatusRequestTimeout || status == http.StatusTooManyRequests:
		return nil, fmt.Errorf("%s is overloaded: it responded with %d %s", path, status, http.StatusText(status))
	case status >= 400 && status < 500:
		return nil, auth.No(fmt.Sprintf("%s responded with %d %s", path, status, http.StatusText(status)))
	case status != http.StatusOK && status != http.StatusCreated:
		return nil, fmt.Errorf("%s responded with %d %s", path, status, http.StatusText(status))
	case len(words) > 0 && strings.EqualFold(words[0], "allow"):
		return normalizeTags(words[1:]), nil
	case len(words) > 0 && strings.EqualFold(words[0], "deny"):
		return nil, auth.No(fmt.Sprintf("%s responded with %.200q", path, strings.TrimSpace(body)))
	}
	return nil, fmt.Errorf("%s responded with %.200q, expected allow or deny", path, body)
}

// normalizeTags takes tags in any case, as RabbitMQ does. The vhost in one like administrator:VHOST is
// another one in another case.
func normalizeTags(words []string) []string {
	for i, word := range words {
		tag, vhost, hasVHost := strings.Cut(word, ":")
		if words[i] = strings.ToLower(tag); hasVHost {
			words[i] += ":" + vhost
		}
	}
	return words
}

// send returns the status and the text of the server's answer. No error has the question in it,
// and so the password.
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

// sanitizeError is an error without its URL, and without its type: that a server is slow is not for
// the caller to take for a slowness of its own.
func (b *Backend) sanitizeError(err error, start time.Time) error {
	var u *url.Error
	if errors.As(err, &u) {
		err = u.Err
	}
	var timeoutErr interface{ Timeout() bool }
	if errors.As(err, &timeoutErr) && timeoutErr.Timeout() {
		b.client.CloseIdleConnections() // the server may be elsewhere by now, and each of them would take as long
		return fmt.Errorf("no response within %v", time.Since(start).Round(time.Millisecond))
	}
	return errors.New(err.Error())
}
