package frontend

import (
	"encoding/binary"
	"slices"
	"strings"

	"warren/mq"
	"warren/mq/fieldtable"
)

// Anonymous is the SASL mechanism of a login without credentials.
const Anonymous = "ANONYMOUS"

// AnonymousLogin holds the credentials with which a client without any logs in.
type AnonymousLogin struct{ User, Password string }

// DefaultMechanisms returns the SASL mechanisms with a password that are offered if none are configured.
func DefaultMechanisms() []string { return []string{"PLAIN", "AMQPLAIN"} }

// UsableMechanisms returns the configured SASL mechanisms, or the default ones. It omits ANONYMOUS unless anonymous
// is set.
func UsableMechanisms(configured []string, anonymous bool) []string {
	if len(configured) == 0 {
		configured = append(DefaultMechanisms(), Anonymous)
	}
	return slices.DeleteFunc(slices.Clone(configured), func(m string) bool { return m == Anonymous && !anonymous })
}

// OfferMechanisms returns those of the configured SASL mechanisms that the client may use. EXTERNAL requires TLS,
// and ANONYMOUS requires Config.Anonymous.
func (c *Conn) OfferMechanisms(configured []string) []string {
	if c.IsPreauthenticated() {
		return []string{"PLAIN"}
	}
	usable := UsableMechanisms(configured, c.Config.Anonymous != nil)
	return slices.DeleteFunc(usable, func(m string) bool { return m == External && c.TLS() == nil })
}

// LoginAnonymously logs in with the credentials of Config.Anonymous, to which the same backends and restrictions
// apply as to a client's own. Errors are as for Login.
func (c *Conn) LoginAnonymously() error { return c.LoginAnonymouslyAs(c.Config.Anonymous) }

// LoginAnonymouslyAs is LoginAnonymously for a protocol that has its own setting for the credentials.
func (c *Conn) LoginAnonymouslyAs(login *AnonymousLogin) error {
	if login == nil {
		return c.RejectLogin(Anonymous, mq.Errorf(mq.AccessRefused, "anonymous login is turned off"))
	}
	return c.login(mq.Credentials{Mechanism: Anonymous, User: login.User, Password: login.Password})
}

// LoginWithSASL parses a SASL response and authenticates the client, if OfferMechanisms offers the mechanism.
// Errors are as for Login.
func (c *Conn) LoginWithSASL(configured []string, mechanism, response string) error {
	if !slices.Contains(c.OfferMechanisms(configured), mechanism) {
		return c.RejectLogin(mechanism, mq.Errorf(mq.CommandInvalid, "unknown authentication mechanism '%s'", mechanism))
	}
	var user, password string
	ok := false
	switch mechanism {
	case External: // the response is ignored
		return c.LoginWithCertificate()
	case Anonymous: // RFC 4505: the response is only a trace
		return c.LoginAnonymously()
	case "PLAIN": // RFC 4616: [authzid] NUL user NUL password; authzid is ignored
		parts := strings.Split(response, "\x00")
		if ok = len(parts) == 3; ok {
			user, password = parts[1], parts[2]
		}
	case "AMQPLAIN": // a field table without its length
		b := binary.BigEndian.AppendUint32(nil, uint32(len(response)))
		t, _, err := fieldtable.Parse(append(b, response...))
		if err != nil {
			break
		}
		var hasUser, hasPassword bool
		user, hasUser = stringOrBytes(t, "LOGIN")
		password, hasPassword = stringOrBytes(t, "PASSWORD")
		ok = hasUser && hasPassword
	}
	if !ok { // the error omits the response, which may contain a password
		return c.RejectLogin(mechanism, mq.Errorf(mq.SyntaxError, "invalid %s response", mechanism))
	}
	return c.Login(mechanism, user, password)
}

// stringOrBytes returns a field that is a string or a byte array ('x'). Some clients encode strings as byte
// arrays.
func stringOrBytes(t mq.Table, key string) (string, bool) {
	switch v, _ := t.Get(key); v := v.(type) {
	case string:
		return v, true
	case []byte:
		return string(v), true
	}
	return "", false
}
