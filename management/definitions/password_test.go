package definitions_test

import (
	"strings"
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/management/definitions"
	"warren/management/managementtest"
)

func TestPasswordValidators(t *testing.T) {
	for _, c := range []struct {
		config             definitions.Passwords
		accepted, rejected string
	}{
		{definitions.Passwords{BytesMin: 9, Regexp: "^x"}, "short", "-"},
		{definitions.Passwords{Validator: definitions.AcceptEverything, BytesMin: 9}, "", "-"},
		{definitions.Passwords{Validator: definitions.MinLength, BytesMin: 5}, "guest", "guess"[:4]},
		{definitions.Passwords{Validator: definitions.MinLength, BytesMin: 5}, "äöü", ""}, // the length is in bytes
		{definitions.Passwords{Validator: definitions.MatchRegexp, Regexp: "[0-9]"}, "a1b", "ab"},
		{definitions.Passwords{Validator: definitions.MatchRegexp, Regexp: "^(?=.*[a-z])(?=.*[0-9]).{8,}$"}, "abcdefg1", "abcdefgh"},
	} {
		if err := c.config.Validate(); err != nil {
			t.Errorf("Validate(%+v) = %v, want nil", c.config, err)
		}
		if p, err := c.config.New(c.accepted); err != nil || c.accepted != "" && !p.Matches(c.accepted) {
			t.Errorf("%+v: %q was rejected: %+v, %v", c.config, c.accepted, p, err)
		}
		if p, err := c.config.New(c.rejected); c.rejected != "-" && err == nil {
			t.Errorf("%+v: %q was accepted: %+v", c.config, c.rejected, p)
		}
	}
}

func TestInvalidPasswordConfig(t *testing.T) {
	for want, p := range map[string]definitions.Passwords{
		`password_hashing_module: "scrypt" must be one of rabbit_`:        {Algorithm: "scrypt"},
		`credential_validator.validation_backend: "mine" must be`:         {Validator: "mine"},
		`credential_validator.regexp: rabbit_credential_validator_passwo`: {Validator: definitions.MatchRegexp},
		`credential_validator.regexp: `:                                   {Validator: definitions.MatchRegexp, Regexp: "("},
	} {
		if err := p.Validate(); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: got %v, want %q", p, err, want)
		}
	}
}

func TestHashUsesConfiguredAlgorithm(t *testing.T) {
	for _, name := range []string{"sha256", "SHA-512", "md5", "pbkdf2-sha256", meta.HashPBKDF2} {
		algorithm, err := definitions.ParseAlgorithm(name)
		if err != nil {
			t.Fatal(err)
		}
		config := definitions.Passwords{Algorithm: algorithm}
		p, other := config.Hash("a"), config.Hash("a")
		if p.Algorithm != algorithm || !p.Matches("a") || p.Matches("b") || p.Hash == other.Hash {
			t.Errorf("%s: passwords = %+v and %+v, want different hashes, the first matching only its own password", name, p, other)
		}
	}
	if name, err := definitions.ParseAlgorithm("scrypt"); err == nil {
		t.Errorf("ParseAlgorithm(scrypt) = %s, want an error", name)
	}
}

func TestOldPasswordsRoundTrip(t *testing.T) {
	n := &managementtest.Node{}
	hash := func(password string) string { return n.PasswordConfig.Hash(password).Hash }
	mustImport(t, n, `{"users":[{"name":"ann","password":"a"},{"name":"bob","password":"b"}]}`)
	expiryMs := time.Now().Add(time.Hour).Truncate(time.Second).UnixMilli()
	n.Apply(meta.PasswordRotate{Name: "ann", PasswordHash: hash("new"), UntilMs: expiryMs})
	n.Apply(meta.PasswordRotate{Name: "bob", PasswordHash: hash("new")})
	for _, m := range []*managementtest.Node{{}, n} {
		mustImport(t, m, exportJSON(t, n))
		for user, want := range map[string]meta.OldPassword{"ann": {UntilMs: expiryMs}, "bob": {}} {
			old := m.View().OldPassword(user, 0)
			if old == nil || old.UntilMs != want.UntilMs || !old.Matches(user[:1]) || !m.View().User(user).CheckPassword("new") {
				t.Errorf("%s: old password = %+v, want the exported one", user, old)
			}
		}
	}
	mustImport(t, n, `{"users":[{"name":"ann","password":"new"},{"name":"bob","password":"newer"},
		{"name":"cid","password":"c","old_password":{"password_hash":"`+hash("x")+`","until":"2001-02-03T04:05:06Z"}}]}`)
	for user, want := range map[string]bool{"ann": true, "bob": false, "cid": false} {
		if old := n.View().OldPassword(user, 0); (old != nil) != want {
			t.Errorf("%s: unexpected old password after a second import: %+v", user, old)
		}
	}
	if _, err := definitions.Read([]byte(`{"users":[{"name":"eve","old_password":{"password_hash":"YQ==","until":"soon"}}]}`), n, "/"); err == nil || !strings.Contains(err.Error(), "'until' must be a time") {
		t.Errorf("Read error = %v, want an invalid 'until' error", err)
	}
}

// A hash cannot be validated, because its password is unknown.
func TestImportValidatesPasswordsButNotHashes(t *testing.T) {
	config := definitions.Passwords{Algorithm: meta.HashPBKDF2, Validator: definitions.MinLength, BytesMin: 5}
	n := &managementtest.Node{PasswordConfig: config}
	mustImport(t, n, `{"users":[{"name":"ann","password":"swordfish"},{"name":"bob","password_hash":"`+config.Hash("b").Hash+`"}]}`)
	m := &managementtest.Node{}
	mustImport(t, m, exportJSON(t, n))
	for user, password := range map[string]string{"ann": "swordfish", "bob": "b"} {
		if u := m.View().User(user); u.Algorithm != meta.HashPBKDF2 || !u.CheckPassword(password) {
			t.Errorf("user = %+v, want a PBKDF2 hash of the password", u)
		}
	}
	if _, err := definitions.Read([]byte(`{"users":[{"name":"eve","password":"e"}]}`), n, "/"); err == nil || !strings.Contains(err.Error(), "user 'eve': ") {
		t.Errorf("import with a short password: error = %v, want an error that names the user", err)
	}
}
