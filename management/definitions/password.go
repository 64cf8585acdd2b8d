package definitions

import (
	"cmp"
	"crypto/rand"
	"fmt"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
)

// Passwords configures the hashing and validation of new passwords. The keys and their meaning are
// RabbitMQ's: pre-hashed passwords, and the removal of a password, are not validated.
type Passwords struct {
	// Algorithm is the hash algorithm; empty means HashSHA256.
	Algorithm string
	// Validator is AcceptEverything if empty.
	Validator string
	BytesMin  int    // for MinLength
	Regexp    string // for MatchRegexp
}

// The validators. Each has its own configuration key.
const (
	AcceptEverything = "rabbit_credential_validator_accept_everything"
	MinLength        = "rabbit_credential_validator_min_password_length"
	MatchRegexp      = "rabbit_credential_validator_password_regexp"
)

// Validate checks the configuration.
func (p *Passwords) Validate() error {
	if p.Algorithm != "" && meta.SaltBytes(p.Algorithm) == 0 {
		return fmt.Errorf("password_hashing_module: %q must be one of %s", p.Algorithm, meta.HashAlgorithms)
	}
	switch p.Validator {
	case "", AcceptEverything, MinLength:
	case MatchRegexp:
		if p.Regexp == "" {
			return fmt.Errorf("credential_validator.regexp: %s requires this key", MatchRegexp)
		}
		if _, err := meta.CompilePattern(p.Regexp); err != nil {
			return fmt.Errorf("credential_validator.regexp: %w", err)
		}
	default:
		return fmt.Errorf("credential_validator.validation_backend: %q must be %s, %s or %s", p.Validator, AcceptEverything, MinLength, MatchRegexp)
	}
	return nil
}

// Check returns an error if the validator rejects a password.
func (p *Passwords) Check(password string) error {
	switch p.Validator {
	case MinLength:
		if len(password) < p.BytesMin {
			return mq.Errorf(mq.PreconditionFailed, "the password is too short: it must have at least %d bytes (credential_validator.min_length)", p.BytesMin)
		}
	case MatchRegexp:
		if re, err := meta.CompilePattern(p.Regexp); err != nil || !re.MatchString(password) {
			return mq.Errorf(mq.PreconditionFailed, "the password does not match '%s' (credential_validator.regexp)", p.Regexp)
		}
	}
	return nil
}

// New validates and hashes a new password.
func (p *Passwords) New(password string) (meta.Password, error) {
	if err := p.Check(password); err != nil {
		return meta.Password{}, err
	}
	return p.Hash(password), nil
}

// NewIfChanged is like New, but returns current if that is the same password with the same algorithm. The
// user's sessions and old password then stay valid.
func (p *Passwords) NewIfChanged(current meta.Password, password string) (meta.Password, error) {
	if algorithmOrDefault(current) == algorithmOrDefault(meta.Password{Algorithm: p.Algorithm}) && current.Matches(password) {
		return current, p.Check(password)
	}
	return p.New(password)
}

func algorithmOrDefault(p meta.Password) string { return cmp.Or(p.Algorithm, meta.HashSHA256) }

// Hash returns a password in the form stored in the metadata and in definitions files. An empty password
// yields no hash, which disables password login.
func (p *Passwords) Hash(password string) meta.Password {
	if password == "" {
		return meta.Password{}
	}
	algorithm := cmp.Or(p.Algorithm, meta.HashSHA256)
	salt := make([]byte, meta.SaltBytes(algorithm))
	rand.Read(salt) // never fails
	return meta.NewPassword(algorithm, salt, password)
}

// ParseAlgorithm accepts RabbitMQ's algorithm names: the long ones of its files, and the short ones of its
// CLI.
func ParseAlgorithm(name string) (string, error) {
	const prefix = "rabbit_password_hashing_"
	short := strings.ReplaceAll(strings.ToLower(strings.TrimPrefix(name, prefix)), "-", "_")
	short = strings.Replace(short, "sha_", "sha", 1) // sha-256
	if meta.SaltBytes(prefix+short) == 0 {
		return "", fmt.Errorf("%q must be sha256, sha512, pbkdf2_sha256 or md5", name)
	}
	return prefix + short, nil
}
