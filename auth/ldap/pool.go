package ldap

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"

	"github.com/go-ldap/ldap/v3"
)

// identity holds the credentials of a bind. The zero value is anonymous.
type identity struct{ DN, Password string }

// bindRejectedError means that the directory rejected a DN or its password.
type bindRejectedError struct{ error }

// pool manages the connections to the directory.
type pool struct {
	config    *Config
	tlsConfig *tls.Config
	slots     chan struct{} // a semaphore that limits the concurrent requests

	mu       sync.Mutex
	idle     []*conn              // guarded by mu
	closed   bool                 // guarded by mu
	failedAt map[string]time.Time // when a server last left a request unanswered; guarded by mu
}

// conn is used by one goroutine at a time.
type conn struct {
	*ldap.Conn
	socket    net.Conn
	server    string
	boundAs   identity
	idleTimer *time.Timer // closes the connection after IdleTimeout
}

func newPool(c *Config, tlsConfig *tls.Config) *pool {
	return &pool{config: c, tlsConfig: tlsConfig, slots: make(chan struct{}, c.PoolSize), failedAt: map[string]time.Time{}}
}

// send sends a request to one server. A reused connection that turns out to be broken is replaced.
func (p *pool) send(ctx context.Context, server string, r request) response {
	for {
		c, reused, err := p.get(ctx, server, r.id)
		if err != nil {
			return response{err: fmt.Errorf("LDAP server %s: %w", server, err), isUnanswered: true}
		}

		entries, err := c.do(ctx, r)
		isBroken := c.IsClosing() || ldap.IsErrorWithCode(err, ldap.ErrorNetwork)
		isUnavailable := ldap.IsErrorAnyOf(err, ldap.LDAPResultUnavailable, ldap.LDAPResultBusy)
		if !isBroken && !isUnavailable {
			p.put(c)
			return response{server: server, entries: entries, err: err}
		}

		c.Close()
		switch {
		case isUnavailable:
			return response{err: fmt.Errorf("LDAP server %s: %v", server, err), isUnanswered: true}
		case !reused || ctx.Err() != nil: // otherwise the server has closed it while it was idle
			return response{err: fmt.Errorf("the LDAP server does not respond: %s: %v", server, err), isUnanswered: true}
		}
	}
}

// do runs a request, and closes the connection if ctx ends meanwhile.
func (c *conn) do(ctx context.Context, r request) ([]*ldap.Entry, error) {
	stop := context.AfterFunc(ctx, func() { c.socket.Close() })
	defer func() {
		if !stop() {
			c.Close()
		}
	}()

	if err := c.bindAs(r.id, r.rebind); err != nil || r.search == nil {
		return nil, err
	}
	result, err := c.Search(r.search)
	if err != nil {
		return nil, err
	}
	return result.Entries, nil
}

// bindAs binds the connection as id, unless it already is and rebind is false.
func (c *conn) bindAs(id identity, rebind bool) error {
	if c.boundAs == id && !rebind {
		return nil
	}
	c.boundAs = identity{}
	if id == (identity{}) {
		return c.UnauthenticatedBind("")
	}
	err := c.Bind(id.DN, id.Password)
	if err == nil {
		c.boundAs = id
	}
	if ldap.IsErrorAnyOf(err, ldap.LDAPResultInvalidCredentials, ldap.LDAPResultNoSuchObject, ldap.LDAPResultInvalidDNSyntax,
		ldap.LDAPResultInappropriateAuthentication, ldap.LDAPResultUnwillingToPerform, ldap.LDAPResultInsufficientAccessRights) {
		return bindRejectedError{fmt.Errorf("the LDAP server rejected the bind as %q: %s", id.DN, strings.TrimSuffix(err.Error(), ": "))}
	}
	return err
}

// get returns an idle connection to a server, preferably one bound as id, or opens a new one.
func (p *pool) get(ctx context.Context, server string, id identity) (c *conn, reused bool, err error) {
	if c = p.takeIdle(server, id); c != nil {
		return c, true, nil
	}
	c, err = p.dial(ctx, server)
	return c, false, err
}

func (p *pool) takeIdle(server string, id identity) *conn {
	p.mu.Lock()
	defer p.mu.Unlock()
	for {
		i := slices.IndexFunc(p.idle, func(c *conn) bool { return c.server == server && c.boundAs == id })
		if i < 0 {
			i = slices.IndexFunc(p.idle, func(c *conn) bool { return c.server == server })
		}
		if i < 0 {
			return nil
		}

		c := p.idle[i]
		p.idle = slices.Delete(p.idle, i, i+1)
		if c.idleTimer.Stop() && !c.IsClosing() {
			return c
		}
	}
}

// put returns a connection to the pool for at most IdleTimeout.
func (p *pool) put(c *conn) {
	p.mu.Lock()
	defer p.mu.Unlock()
	if p.closed {
		c.Close()
		return
	}
	c.idleTimer = time.AfterFunc(p.config.IdleTimeout, func() { c.Close() })
	p.idle = append(p.idle, c)
}

// Close closes the idle connections. Connections in use are closed when they are returned.
func (p *pool) Close() {
	p.mu.Lock()
	p.closed = true
	p.mu.Unlock()
	for _, server := range p.config.Servers {
		p.closeIdle(server)
	}
}

func (p *pool) closeIdle(server string) {
	for c := p.takeIdle(server, identity{}); c != nil; c = p.takeIdle(server, identity{}) {
		c.Close()
	}
}

func (p *pool) dial(ctx context.Context, server string) (*conn, error) {
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(server, strconv.Itoa(p.config.port())))
	if err != nil {
		return nil, errors.New(err.Error()) // not wrapped, so that callers do not mistake a dial timeout for their own
	}
	socket := raw
	tlsConfig := p.tlsConfig.Clone()
	if tlsConfig.ServerName == "" {
		tlsConfig.ServerName = server
	}
	deadline, _ := ctx.Deadline()
	raw.SetDeadline(deadline)
	if p.config.UseSSL {
		t := tls.Client(raw, tlsConfig)
		if err := t.HandshakeContext(ctx); err != nil {
			raw.Close()
			return nil, fmt.Errorf("TLS: %v", err)
		}
		raw = t
	}
	c := ldap.NewConn(raw, p.config.UseSSL)
	c.Start()
	if p.config.StartTLS {
		if err := c.StartTLS(tlsConfig); err != nil {
			c.Close()
			return nil, fmt.Errorf("StartTLS: %v", err)
		}
	}
	raw.SetDeadline(time.Time{})
	return &conn{Conn: c, socket: socket, server: server}, nil
}
