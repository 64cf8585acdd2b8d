package frontend

import (
	"cmp"
	"context"
	"errors"
	"net"
	"time"

	"warren/mq"
)

// External is the SASL mechanism of a login with a client certificate.
const External = "EXTERNAL"

// Name returns the name by which operators know the connection.
func (c *Conn) Name() string { return c.info.Name }

// User returns the name with which the client logged in, or tried to.
func (c *Conn) User() string { return c.info.User }

// VHost returns the virtual host that the client opened, or tried to.
func (c *Conn) VHost() string { return c.info.VHost }

// Identify records the identifier and the virtual host that a client has named before its login. The
// authentication backends receive both, and topic permissions may refer to the identifier.
func (c *Conn) Identify(clientID, vhost string) { c.info.ClientID, c.info.VHost = clientID, vhost }

// IsLoopback reports whether the client is on this machine.
func (c *Conn) IsLoopback() bool {
	if internal, ok := c.nc.(Internal); ok {
		return internal.IsLoopback()
	}
	peer, isTCP := c.nc.RemoteAddr().(*net.TCPAddr)
	return !isTCP || peer.IP.IsLoopback() // a pipe is local
}

// Login authenticates the client with a password or a token. Any error is an *mq.Error that is already logged
// and audited. The protocol must send it to the client and end the connection.
func (c *Conn) Login(mechanism, user, password string) error {
	if c.IsPreauthenticated() {
		u := *c.nc.(Internal).User()
		c.recordLogin(u, mq.Credentials{Mechanism: mechanism, User: u.Name})
		return nil
	}
	if mechanism == External { // the broker checks no password for EXTERNAL, so the certificate must be checked
		return c.LoginWithCertificate()
	}
	if !c.Config.AllowsPasswords() {
		c.info.User = user
		return c.RejectLogin(mechanism, mq.Errorf(mq.AccessRefused, "auth_mechanisms allows only EXTERNAL: log in with a client certificate"))
	}
	return c.login(mq.Credentials{Mechanism: mechanism, User: user, Password: password})
}

// LoginWithCertificate logs in as the user that the client's verified certificate names. Errors are as for
// Login.
func (c *Conn) LoginWithCertificate() error {
	user, err := c.certificateUser()
	if err != nil {
		return c.RejectLogin(External, mq.Errorf(mq.AccessRefused, "%s", err))
	}
	return c.login(mq.Credentials{Mechanism: External, User: user})
}

func (c *Conn) certificateUser() (string, error) {
	switch state := c.TLS(); {
	case state == nil:
		return "", errors.New("the connection does not use TLS")
	case len(state.VerifiedChains) == 0:
		return "", errors.New("the client did not present a verified certificate")
	default:
		return c.Config.CertificateUser(state.PeerCertificates[0])
	}
}

func (c *Conn) login(creds mq.Credentials) error {
	if creds.Loopback = c.IsLoopback(); c.info.ClientID != "" {
		creds.ClientID, creds.VHost = c.info.ClientID, c.info.VHost
	}
	if a := addressOf(c.nc.RemoteAddr()); a.IsValid() {
		creds.Address = a.String()
	}
	ctx, cancel := context.WithDeadline(c.ctx, c.in.deadline)
	defer cancel()
	c.user, c.info.User = nil, creds.User
	user, err := c.authenticate(ctx, creds)
	if err != nil {
		return c.RejectLogin(creds.Mechanism, err)
	}
	c.presented = &creds
	c.recordLogin(user, creds)
	return nil
}

// authenticate asks the broker. An anonymous login has a password, which the backends check as that of PLAIN.
func (c *Conn) authenticate(ctx context.Context, creds mq.Credentials) (mq.User, error) {
	if creds.Mechanism == Anonymous {
		creds.Mechanism = "PLAIN"
	}
	user, err := c.server.broker.Login(ctx, creds)
	user.ClientID = creds.ClientID
	return user, err
}

func (c *Conn) recordLogin(user mq.User, creds mq.Credentials) {
	c.counters.logins.Add(1)
	creds.Password = ""
	c.credentials, c.user, c.info.User = creds, &user, user.Name
	c.recordExternalAdmin(&user)
	c.ctx = mq.By(c.ctx, c.auditAuthor())
	c.observeLogin(LoginAccepted, creds.Mechanism, "")
}

// RejectLogin reports a failed login, such as one with malformed credentials. It returns the error
// for the client, which does not reveal why access was refused.
func (c *Conn) RejectLogin(mechanism string, err error) error {
	c.counters.loginsFailed.Add(1)
	e := c.ClientError(err, mq.ActionLogin)
	c.observeLogin(LoginRefused, mechanism, cmp.Or(e.Why, e.Text))
	if e.Code == mq.AccessRefused {
		e = mq.LoginRefused(mechanism, cmp.Or(e.Why, e.Text))
	}
	return c.Refuse(e, mq.ActionLogin)
}

// Open opens the session after a successful login. action names the client's request in the log
// and the audit trail. Errors are as for Login.
func (c *Conn) Open(vhost, action string) (Session, error) {
	if c.user == nil || c.session != nil {
		return nil, c.Refuse(errors.New("a connection opens one session, after a successful login"), action)
	}
	c.info.VHost = vhost
	c.updateLogger()
	if err := c.awaitTurn(); err != nil {
		return nil, c.Refuse(err, action)
	}
	ctx, cancel := context.WithDeadline(c.ctx, c.in.deadline)
	defer cancel()
	session, err := c.server.broker.Open(ctx, *c.user, vhost, c.forceClose)
	if err != nil {
		return nil, c.Refuse(err, action)
	}
	c.session, c.info.SessionID = session, session.ID()
	c.Log.Info("connection opened")
	c.Config.Audit(mq.Event{Action: mq.ActionLogin, By: c.auditAuthor(), VHost: vhost, Result: mq.EventDone})
	return session, nil
}

// ErrBusy is the error of Open for a client whose turn has not come in time.
var ErrBusy = mq.Errorf(mq.InternalError, "too many clients are connecting at once; try again")

// awaitTurn admits an authenticated client to the rest of its handshake, during which a protocol must not read. Clients
// without credentials therefore cannot fill the line. The turn lasts until Start or Refuse.
func (c *Conn) awaitTurn() error {
	start, creds := time.Now(), c.presented
	c.presented = nil
	c.leaveLine = c.server.loginLines.Enter(c.ctx, c.protocol, c.Config.isCPUScarce)
	waited := time.Since(start)
	c.in.deadline = c.in.deadline.Add(waited) // the wait is not the client's fault
	c.SetWriteDeadline(c.in.deadline)
	if c.leaveLine == nil {
		return ErrBusy
	}
	if creds == nil || waited < c.Config.HandshakeTimeout {
		return nil
	}
	// An operator who has revoked the credentials meanwhile could not see this connection to close it.
	ctx, cancel := context.WithDeadline(c.ctx, c.in.deadline)
	defer cancel()
	user, err := c.authenticate(ctx, *creds)
	if err == nil && user.Name != c.User() {
		err = mq.LoginRefused(creds.Mechanism, "the credentials now belong to another user: "+user.Name)
	}
	if err != nil {
		return c.RejectLogin(creds.Mechanism, err)
	}
	c.user = &user
	c.recordExternalAdmin(&user)
	return nil
}

// LoginWaits returns how many logins have waited for others to finish.
func (s *Server) LoginWaits() uint64 { return s.loginLines.Waits() }

func (c *Conn) endTurn() {
	if c.leaveLine != nil {
		c.leaveLine()
		c.leaveLine = nil
	}
}

// Refuse logs, counts and audits an error that ends the handshake, and returns it as the client may
// see it. It does not report an error of Login or Open a second time.
func (c *Conn) Refuse(err error, action string) *mq.Error {
	c.endTurn()
	c.updateLogger()
	e := c.ClientError(err, action)
	if e == c.lastRefusal {
		return e
	}
	c.lastRefusal = e
	attrs := []any{"err", e.Error(), c.Audit(e, action)}
	if !IsUnavailable(e) {
		c.Log.Warn("connection refused", attrs...)
	} else if suppressed, due := c.server.outageRefusals.Count("", refusalLogInterval); due { // all clients retry
		c.Log.Warn("connection refused", append(attrs, "suppressed", suppressed)...)
	}
	if e.Code == mq.AccessRefused {
		c.server.counters.authFailures.Add(1)
	} else {
		c.server.counters.connectionErrors.Add(1)
	}
	return e
}

// IsUnavailable reports whether a refusal is due to the node or its cluster, so that the client should try again,
// here or at another address. A cluster without a majority refuses in this way, and so does a standby.
func IsUnavailable(e *mq.Error) bool {
	return e.Code == mq.InternalError || e.Code == mq.ConnectionForced
}

// Renew replaces the token of an open session before it expires. As in RabbitMQ, it accepts any
// secret from an internal user, whose login does not expire. Every user must still have access to the vhost.
func (c *Conn) Renew(secret string) *mq.Error {
	if c.user.Rights == nil {
		return c.renewSession(c.user)
	}
	return c.Reauthenticate(secret)
}

// Reauthenticate is like Renew, but also verifies the secret of an internal user.
func (c *Conn) Reauthenticate(secret string) *mq.Error {
	creds := c.credentials
	creds.Password = secret
	ctx, cancel := context.WithTimeout(c.ctx, c.Config.SlowTimeout)
	defer cancel()
	user, err := c.authenticate(ctx, creds)
	refusal := mq.Errorf(mq.NotAllowed, "New secret was refused by one of the backends")
	switch {
	case err != nil:
		return refusal.Because("%s", c.ClientError(err, mq.ActionLogin).Why)
	case user.Name != c.User():
		return refusal.Because("the new secret belongs to another user: %s", user.Name).WithCause(mq.OtherUser)
	}
	return c.renewSession(&user)
}

func (c *Conn) renewSession(user *mq.User) *mq.Error {
	if err := c.session.Renew(*user); err != nil {
		return c.ClientError(err, mq.ActionLogin)
	}
	c.recordExternalAdmin(user)
	return nil
}

func (c *Conn) recordExternalAdmin(user *mq.User) {
	c.isExternalAdmin.Store(user.Rights != nil && user.Has("administrator"))
}

// auditAuthor identifies the client in the audit trail.
func (c *Conn) auditAuthor() mq.Author {
	return mq.Author{User: c.User(), Address: c.nc.RemoteAddr().String(), Via: c.protocol}
}
