package mqtt

import (
	"crypto/rand"
	"crypto/x509"
	"strconv"
	"strings"

	"warren/frontend"
	"warren/frontend/mqtt/wire"
	"warren/mq"
)

// tokenMethod is the only Authentication Method. Its data is a token, which AUTH can replace before it expires.
const tokenMethod = "OAUTH2-JWT"

// certificate returns the certificate that the client has presented, or nil.
func (c *connection) certificate() *x509.Certificate {
	if tls := c.conn.TLS(); tls != nil && len(tls.PeerCertificates) > 0 {
		return tls.PeerCertificates[0]
	}
	return nil
}

// chooseClientID checks the client's identifier, or assigns one.
func (c *connection) chooseClientID(p *wire.Connect) error {
	c.clientID = p.ClientID
	if c.clientID == "" && (c.version == wire.V31 || c.version == wire.V311 && !p.CleanStart) {
		return wire.Errorf(wire.ClientIdentifierNotValid, "the client identifier may be empty only in 5.0, or with a clean session in 3.1.1")
	}
	certificate := c.certificate()
	if certificate == nil || c.config.CertificateClientID == nil {
		if c.clientID == "" {
			c.clientID = rand.Text()
		}
		return nil
	}
	id, err := c.config.CertificateClientID(certificate)
	switch {
	case err != nil || id == "" || !wire.ValidString([]byte(id)):
		return &fault{reason: wire.ClientIdentifierNotValid, cause: mq.Errorf(mq.AccessRefused, "the certificate names no client identifier").Because("%v", err)}
	case c.clientID != "" && c.clientID != id:
		return &fault{reason: wire.ClientIdentifierNotValid, cause: mq.Errorf(mq.AccessRefused, "the certificate allows only the client identifier %q", id)}
	}
	c.clientID = id
	return nil
}

// login authenticates the client, and opens the session and the only channel of its connection.
func (c *connection) login(p *wire.Connect) (err error) {
	if err := c.authenticate(p); err != nil {
		return err
	}
	c.counted = true
	if n, limit := c.protocol.connections.Add(1), c.config.ConnectionsMax; limit > 0 && n > int64(limit) {
		return wire.Errorf(wire.QuotaExceeded, "this node has its maximum of %d MQTT connections (mqtt.max_connections)", limit)
	}
	if c.session, err = c.conn.Open(c.conn.VHost(), "CONNECT"); err == nil {
		c.channel, err = c.conn.OpenChannel(1, c.fillChannelState)
	}
	if err == nil {
		return nil
	}
	f := c.faultOf(err, "CONNECT")
	if f.cause.Cause == mq.ConnectionLimit {
		f.reason = wire.QuotaExceeded
	}
	return f
}

// authenticate selects the virtual host, and logs in with the client's credentials, its certificate or
// Config.Anonymous, in this order.
func (c *connection) authenticate(p *wire.Connect) error {
	user, password := p.User, p.Password
	if method, ok := p.Properties.Bytes(wire.AuthenticationMethod); ok {
		if c.hasToken = string(method) == tokenMethod; !c.hasToken {
			return wire.Errorf(wire.BadAuthenticationMethod, "the only Authentication Method is %s", tokenMethod)
		}
		token, _ := p.Properties.Bytes(wire.AuthenticationData)
		password = string(token)
	}
	hasCredentials := user != "" || password != "" || c.hasToken // some clients cannot omit the fields
	byCertificate := !hasCredentials && c.config.CertificateLogin && c.certificate() != nil
	vhost, user, err := c.selectVHost(user, byCertificate)
	if err != nil {
		return err
	}
	c.conn.Identify(c.clientID, vhost)
	switch {
	case hasCredentials:
		err = c.conn.Login("PLAIN", user, password)
	case byCertificate:
		err = c.conn.LoginWithCertificate()
	default:
		return c.loginAnonymously()
	}
	if err == nil {
		return nil
	}
	f := c.faultOf(err, "CONNECT")
	if f.reason == wire.NotAuthorized {
		f.reason = wire.BadUserNameOrPassword
	}
	return f
}

// loginAnonymously admits a client without credentials, if the settings allow that for its address.
func (c *connection) loginAnonymously() error {
	advice := "send credentials, or set mqtt.allow_anonymous = true"
	if c.config.Anonymous != nil {
		if c.config.RemoteAnonymous || c.conn.IsLoopback() {
			return c.conn.LoginAnonymouslyAs(c.config.Anonymous)
		}
		advice = "send credentials, or set mqtt.allow_remote_anonymous = true"
	}
	return c.conn.RejectLogin(frontend.Anonymous, mq.Errorf(mq.AccessRefused, "the client sent no user name: %s", advice))
}

// selectVHost returns the virtual host, and the user name without the prefix "VHOST:". The order is RabbitMQ's.
func (c *connection) selectVHost(userName string, byCertificate bool) (vhost, user string, err error) {
	if i := strings.LastIndexByte(userName, ':'); i >= 0 {
		return userName[:i], userName[i+1:], nil
	}
	if byCertificate {
		if name, nameErr := c.conn.Config.CertificateUser(c.certificate()); nameErr == nil { // otherwise the login fails
			vhost, err = c.protocol.vhostsByCertificate.lookup(c.config, name)
		}
	}
	if _, port := c.conn.Endpoint(); vhost == "" && err == nil {
		vhost, err = c.protocol.vhostsByPort.lookup(c.config, strconv.Itoa(port))
	}
	if vhost == "" {
		vhost = c.config.VHost
	}
	return vhost, userName, err
}

// handleAuth replaces the token of a connection.
func (c *connection) handleAuth(p *wire.Auth) error {
	if method, _ := p.Properties.Bytes(wire.AuthenticationMethod); !c.hasToken || string(method) != tokenMethod || p.Reason != wire.Reauthenticate {
		return wire.Errorf(wire.ProtocolError, "AUTH must ask to re-authenticate, with the Authentication Method of CONNECT")
	}
	c.awaitPublishes(orderTimeout)
	token, _ := p.Properties.Bytes(wire.AuthenticationData)
	if e := c.conn.Reauthenticate(string(token)); e != nil {
		return e
	}
	if err := c.recheckSubscriptions(); err != nil {
		return err
	}
	c.out.send(&wire.Auth{Properties: wire.Properties(nil).WithString(wire.AuthenticationMethod, tokenMethod)})
	return nil
}
