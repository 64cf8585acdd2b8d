package amqp

import (
	"context"
	"encoding/binary"
	"errors"
	"log/slog"
	"slices"
	"strings"

	"warren/amqp/wire"
	"warren/mq"
)

// external logs in whom the client's certificate names.
const external = "EXTERNAL"

// mechanisms are what connection.start offers. Without TLS there are no certificates.
func (c *conn) mechanisms() []string {
	all := c.config.Mechanisms
	if c.tls == nil {
		all = slices.DeleteFunc(slices.Clone(all), func(m string) bool { return m == external })
	}
	return all
}

// credentials takes a SASL response apart.
func (c *conn) credentials(mechanism, response string) (mq.Credentials, error) {
	creds := mq.Credentials{Mechanism: mechanism}
	if !slices.Contains(c.mechanisms(), mechanism) {
		return creds, mq.Errorf(mq.CommandInvalid, "unknown authentication mechanism '%s'", mechanism)
	}
	ok := false
	switch mechanism {
	case external: // what the client says is not looked at
		var err error
		creds.User, err = c.certified()
		return creds, err
	case "PLAIN": // RFC 4616: [authzid] NUL user NUL password; authzid is not looked at
		parts := strings.Split(response, "\x00")
		if ok = len(parts) == 3; ok {
			creds.User, creds.Password = parts[1], parts[2]
		}
	case "AMQPLAIN": // a field table without its length
		b := binary.BigEndian.AppendUint32(nil, uint32(len(response)))
		t, _, err := wire.ParseTable(append(b, response...))
		if err != nil {
			break
		}
		var hasUser, hasPassword bool
		creds.User, hasUser = octets(t, "LOGIN")
		creds.Password, hasPassword = octets(t, "PASSWORD")
		ok = hasUser && hasPassword
	}
	if !ok { // the response is not quoted: it may hold a password
		return creds, mq.Errorf(mq.SyntaxError, "invalid %s response", mechanism)
	}
	return creds, nil
}

// author is who the client is, for those who ask later.
func (c *conn) author() mq.Author {
	return mq.Author{User: c.user, Address: c.nc.RemoteAddr().String(), Via: "amqp"}
}

// blame tells of an error that says what the client may not do. For the log it answers why;
// the client does not hear that.
func (c *conn) blame(e *mq.Error, action string) slog.Attr {
	if event, ok := e.Refusal(action, c.author(), c.vhost); ok {
		c.config.Note(event)
	}
	if e.Why == "" {
		return slog.Attr{} // which no log shows
	}
	return slog.String("why", e.Why)
}

// octets is a string or a byte array ('x') of a table: some clients write
// their strings so.
func octets(t mq.Table, key string) (string, bool) {
	switch v, _ := t.Get(key); v := v.(type) {
	case string:
		return v, true
	case []byte:
		return string(v), true
	}
	return "", false
}

// certified is the user whom the client's certificate names. The reason why there is none is
// for the log.
func (c *conn) certified() (string, error) {
	var err error
	switch {
	case c.tls == nil:
		err = errors.New("the connection has no TLS")
	case len(c.tls.VerifiedChains) == 0:
		err = errors.New("the client has shown no certificate that was verified")
	default:
		var user string
		if user, err = c.config.CertificateUser(c.tls.PeerCertificates[0]); err == nil {
			return user, nil
		}
	}
	return "", mq.Errorf(mq.AccessRefused, "%s", err)
}

// renew takes a new password from a client whose old one runs out: a token (RabbitMQ's
// connection.update-secret). The cluster's own users have logged in for good, and nothing is
// checked, as in RabbitMQ.
func (c *conn) renew(secret string) *mq.Error {
	if c.who.Rights == nil {
		return nil
	}
	creds := c.login
	creds.Password = secret
	ctx, cancel := context.WithTimeout(c.ctx, c.config.SlowTimeout)
	defer cancel()
	user, err := c.server.broker.Login(ctx, creds)
	if err == nil && user.Name != c.user {
		err = mq.LoginRefused(creds.Mechanism, "it is the secret of another user: "+user.Name)
	}
	if err != nil {
		return mq.Errorf(mq.NotAllowed, "New secret was refused by one of the backends").Because("%s", c.show(err, "connection.update-secret").Why)
	}
	c.session.Renew(user)
	c.noteTags(&user)
	return nil
}
