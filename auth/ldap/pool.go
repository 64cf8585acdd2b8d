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
	slots     chan struct{} // a semaphore that limits the connections in use

	mu     sync.Mutex
	idle   []*conn // guarded by mu
	closed bool    // guarded by mu
}

// conn is used by one goroutine at a time.
type conn struct {
	*ldap.Conn
	boundAs   identity
	idleTimer *time.Timer // closes the connection after IdleTimeout
}

func newPool(c *Config, tlsConfig *tls.Config) *pool {
	return &pool{config: c, tlsConfig: tlsConfig, slots: make(chan struct{}, c.PoolSize)}
}

// withConn calls f with a connection that is bound as id. If rebind is set, the directory checks the password
// even if the connection is already bound as id. A reused connection that turns out to be broken is replaced.
func (p *pool) withConn(ctx context.Context, id identity, rebind bool, f func(*ldap.Conn) error) error {
	ctx, cancel := context.WithTimeout(ctx, p.config.Timeout)
	defer cancel()
	select {
	case p.slots <- struct{}{}:
		defer func() { <-p.slots }()
	case <-ctx.Done():
		return fmt.Errorf("all %d connections to the LDAP server are in use (auth_ldap.connection_pool_size)", cap(p.slots))
	}
	for {
		c, reused, err := p.get(ctx, id)
		if err != nil {
			return err
		}
		deadline, _ := ctx.Deadline()
		c.SetTimeout(max(time.Until(deadline), time.Millisecond))
		if err = c.bindAs(id, rebind); err == nil {
			err = f(c.Conn)
		}
		switch {
		case !c.IsClosing() && !ldap.IsErrorWithCode(err, ldap.ErrorNetwork):
			p.put(c)
			return err
		case reused && ctx.Err() == nil: // the server closed it while it was idle
			c.Close()
			continue
		}
		c.Close()
		if reused {
			p.closeIdle() // the server may be gone, and each idle connection would time out too
		}
		return fmt.Errorf("the LDAP server does not respond: %v", err)
	}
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

// get returns an idle connection, preferably one bound as id, or opens a new one.
func (p *pool) get(ctx context.Context, id identity) (c *conn, reused bool, err error) {
	p.mu.Lock()
	for len(p.idle) > 0 && c == nil {
		i := slices.IndexFunc(p.idle, func(c *conn) bool { return c.boundAs == id })
		if i < 0 {
			i = len(p.idle) - 1
		}
		c = p.idle[i]
		p.idle = slices.Delete(p.idle, i, i+1)
		if !c.idleTimer.Stop() || c.IsClosing() {
			c = nil // it has timed out or is closing
		}
	}
	p.mu.Unlock()
	if c != nil {
		return c, true, nil
	}
	c, err = p.open(ctx)
	return c, false, err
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
	p.closeIdle()
}

func (p *pool) closeIdle() {
	p.mu.Lock()
	idle := p.idle
	p.idle = nil
	p.mu.Unlock()
	for _, c := range idle {
		c.idleTimer.Stop()
		c.Close()
	}
}

// open connects to the first server that responds.
func (p *pool) open(ctx context.Context) (*conn, error) {
	var errs []error
	for i, server := range p.config.Servers {
		deadline, _ := ctx.Deadline()
		dialCtx, cancel := context.WithTimeout(ctx, time.Until(deadline)/time.Duration(len(p.config.Servers)-i))
		c, err := p.dial(dialCtx, server)
		cancel()
		if err == nil {
			return &conn{Conn: c}, nil
		}
		errs = append(errs, fmt.Errorf("LDAP server %s: %w", server, err))
	}
	return nil, errors.Join(errs...)
}

func (p *pool) dial(ctx context.Context, server string) (*ldap.Conn, error) {
	raw, err := (&net.Dialer{}).DialContext(ctx, "tcp", net.JoinHostPort(server, strconv.Itoa(p.config.port())))
	if err != nil {
		return nil, errors.New(err.Error()) // not wrapped, so that callers do not mistake a dial timeout for their own
	}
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
	return c, nil
}
