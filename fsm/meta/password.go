package meta

import (
	"bytes"
	"crypto/md5"
	"crypto/pbkdf2"
	"crypto/sha256"
	"crypto/sha512"
	"crypto/subtle"
	"encoding/base64"
	"encoding/hex"
)

// Password hash algorithms, named as in RabbitMQ's definition files.
const (
	HashSHA256 = "rabbit_password_hashing_sha256"
	HashSHA512 = "rabbit_password_hashing_sha512"
	HashMD5    = "rabbit_password_hashing_md5" // for users created before RabbitMQ 3.6
	// HashPBKDF2 is slow, which makes a stolen hash hard to crack.
	HashPBKDF2 = "rabbit_password_hashing_pbkdf2_sha256"
)

// HashAlgorithms lists the algorithms, for messages and help text.
const HashAlgorithms = HashSHA256 + ", " + HashSHA512 + ", " + HashPBKDF2 + " and " + HashMD5

// hashSizes holds the salt and digest sizes of each algorithm. As in RabbitMQ, a stored hash is the salt
// followed by the digest.
var hashSizes = map[string]struct{ salt, digest int }{
	HashSHA256: {4, sha256.Size}, HashSHA512: {4, sha512.Size}, HashMD5: {4, md5.Size}, HashPBKDF2: {16, sha256.Size},
}

// pbkdf2Rounds is RabbitMQ's iteration count. Hashes do not store it, so it must never change.
const pbkdf2Rounds = 210_000

// Password is a stored password hash.
type Password struct {
	Hash      string // base64 as in RabbitMQ's definition files; "" refuses every password
	Algorithm string // HashSHA256 if empty
}

// SaltBytes returns an algorithm's salt length, or 0 if the algorithm is unknown.
func SaltBytes(algorithm string) int { return hashSizes[algorithm].salt }

// AlgorithmOf infers a hash's algorithm from its length.
func AlgorithmOf(hash string) string {
	if _, err := hex.DecodeString(hash); err == nil { // a bare hex digest matches no password, so avoid a slow comparison
		return HashSHA256
	}
	b, _ := base64.StdEncoding.DecodeString(hash)
	for _, name := range []string{HashMD5, HashSHA512, HashPBKDF2} {
		if h := hashSizes[name]; len(b) == h.salt+h.digest {
			return name
		}
	}
	return HashSHA256
}

// NewPassword hashes a password. The salt must be unique.
func NewPassword(algorithm string, salt []byte, password string) Password {
	hash := append(bytes.Clone(salt), passwordDigest(algorithm, salt, password)...)
	return Password{Hash: base64.StdEncoding.EncodeToString(hash), Algorithm: algorithm}
}

// HashPassword hashes a password with HashSHA256.
func HashPassword(salt [4]byte, password string) string {
	return NewPassword(HashSHA256, salt[:], password).Hash
}

// passwordDigest returns nil for an unknown algorithm.
func passwordDigest(algorithm string, salt []byte, password string) []byte {
	salted := append(bytes.Clone(salt), password...)
	switch algorithm {
	case HashSHA256:
		sum := sha256.Sum256(salted)
		return sum[:]
	case HashSHA512:
		sum := sha512.Sum512(salted)
		return sum[:]
	case HashMD5:
		sum := md5.Sum(salted)
		return sum[:]
	case HashPBKDF2:
		key, _ := pbkdf2.Key(sha256.New, password, salt, pbkdf2Rounds, sha256.Size) // nil in FIPS 140-only mode if the salt is too short
		return key
	}
	return nil
}

// IsSlow reports whether p uses a deliberately slow algorithm.
func (p Password) IsSlow() bool { return p.Hash != "" && p.Algorithm == HashPBKDF2 }

// Matches reports whether p is the hash of password.
func (p Password) Matches(password string) bool {
	algorithm := p.Algorithm
	if algorithm == "" {
		algorithm = HashSHA256
	}
	hash, err := base64.StdEncoding.DecodeString(p.Hash)
	salt := SaltBytes(algorithm)
	if err != nil || salt == 0 || len(hash) <= salt {
		return false
	}
	want := passwordDigest(algorithm, hash[:salt], password)
	return len(want) > 0 && subtle.ConstantTimeCompare(hash[salt:], want) == 1
}

// Password returns the user's current password hash.
func (u *User) Password() Password { return Password{u.PasswordHash, u.Algorithm} }

// CheckPassword reports whether password is the user's current password.
func (u *User) CheckPassword(password string) bool { return u.Password().Matches(password) }
