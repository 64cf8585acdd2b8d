package config

import (
	"strings"
	"testing"

	"warren/management/definitions"
	"warren/node/settings"
)

func TestPasswordKeys(t *testing.T) {
	c := settings.Default()
	err := readText(&c, "rabbitmq.conf", `
password_hashing_module = rabbit_password_hashing_pbkdf2_sha256
credential_validator.validation_backend = rabbit_credential_validator_min_password_length
credential_validator.min_length = 12
credential_validator.regexp = ^[a-z]+$
`)
	if err != nil {
		t.Fatal(err)
	}
	if want := (definitions.Passwords{Algorithm: "rabbit_password_hashing_pbkdf2_sha256", Validator: definitions.MinLength, BytesMin: 12, Regexp: "^[a-z]+$"}); c.Passwords != want {
		t.Errorf("got  %+v\nwant %+v", c.Passwords, want)
	}
	if err := c.Validate(); err != nil {
		t.Error(err)
	}
	warnIgnoredValidatorOptions(&c, new(settings.Default()))
	if len(c.Advice) != 1 || !strings.Contains(c.Advice[0], "regexp has no effect") {
		t.Errorf("warnings = %q, want one about regexp", c.Advice)
	}
	if err := readText(&c, "f", "password_hashing_module = bcrypt"); err == nil || !strings.Contains(err.Error(), "must be sha256") {
		t.Errorf("got %v", err)
	}
}
