package amqp

import (
	"encoding/binary"
	"slices"
	"strings"

	"warren/frontend"
	"warren/mq"
	"warren/mq/fieldtable"
)

// mechanisms returns the SASL mechanisms that connection.start offers. EXTERNAL requires TLS.
func (c *conn) mechanisms() []string {
	if c.IsPreauthenticated() {
		return []string{"PLAIN"}
	}
	offered := c.config.Mechanisms
	if c.TLS() == nil {
		offered = slices.DeleteFunc(slices.Clone(offered), func(m string) bool { return m == frontend.External })
	}
	return offered
}

// login parses a SASL response and authenticates the client.
func (c *conn) login(mechanism, response string) error {
	if !slices.Contains(c.mechanisms(), mechanism) {
		return c.RejectLogin(mechanism, mq.Errorf(mq.CommandInvalid, "unknown authentication mechanism '%s'", mechanism))
	}
	var user, password string
	ok := false
	switch mechanism {
	case frontend.External: // the response is ignored
		return c.LoginWithCertificate()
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
