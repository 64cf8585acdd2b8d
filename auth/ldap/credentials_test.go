package ldap

import (
	"strings"
	"testing"

	"warren/mq"
)

func TestUnnormalizedCredentialsRejectedBeforeBind(t *testing.T) {
	d := startDirectory(t, nil, false)
	const ann = "uid=ann,ou=People," + baseDN
	for _, tt := range []struct{ pattern, user, password string }{
		{"${username}", " ", "wrong"},
		{"${username}", "\t\n", "wrong"},
		{"${username}", ",", "wrong"},
		{"${username}", "\x00ann", "wrong"},
		{"${username}", "\u3164", "wrong"}, // an invisible letter
		{"${ad_user}", `example\,`, "wrong"},
		{"${username}", ann, " "},
		{"${username}", ann, "\x00wrong"},
		{"${username}", ann + "\x00,ou=Admins", "ann-secret"},
		{"uid=${username},ou=People," + baseDN, "ann ", "ann-secret"},
		{"uid=${username},ou=People," + baseDN, "\uff41nn", "ann-secret"},
		{"uid=${username},ou=People," + baseDN, "an\u200bn", "ann-secret"},
	} {
		b := d.newBackend(func(c *Config) { c.UserDN = tt.pattern })
		before := d.binds.Load()
		_, err := b.Login(t.Context(), mq.Credentials{Mechanism: "PLAIN", User: tt.user, Password: tt.password})
		if binds := d.binds.Load() - before; !strings.HasPrefix(describeError(err), "refused") || binds > 0 {
			t.Errorf("%q with %q: %q after %d binds, want a refusal without a bind", tt.user, tt.password, describeError(err), binds)
		}
	}
}
