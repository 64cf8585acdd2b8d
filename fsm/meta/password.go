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

// Algorithms of password hashes, by their names in RabbitMQ's definition files.
const (
	HashSHA256 = "rabbit_password_hashing_sha256"
	HashSHA512 = "rabbit_password_hashing_sha512"
	HashMD5    = "rabbit_password_hashing_md5" // of users from before RabbitMQ 3.6
	// HashPBKDF2 is slow, so that a stolen hash is of little use. Nodes below LevelPasswords
	// let nobody in by it.
	HashPBKDF2 = "rabbit_password_hashing_pbkdf2_sha256"
)

// HashAlgorithms names them all, for people.
const HashAlgorithms = HashSHA256 + ", " + HashSHA512 + ", " + HashPBKDF2 + " and " + HashMD5

// hashSizes are the algorithms. RabbitMQ's files have a salt and what the algorithm makes of it and
// the password, one behind the other.
var hashSizes = map[string]struct{ salt, digest int }{
	HashSHA256: {4, sha256.Size}, HashSHA512: {4, sha512.Size}, HashMD5: {4, md5.Size}, HashPBKDF2: {16, sha256.Size},
}

// pbkdf2Rounds is RabbitMQ's number. It is not in the hashes, so it can never be another one.
const pbkdf2Rounds = 210_000

// Password is one as it is kept.
type Password struct {
	Hash      string // base64 as in RabbitMQ's definition files; "" refuses every password
	Algorithm string // HashSHA256 if empty
}

// SaltBytes is how long the salt of an algorithm is; 0 says that there is no such algorithm.
func SaltBytes(algorithm string) int { return hashSizes[algorithm].salt }

// AlgorithmOf tells the algorithm of a hash by its length, for who does not say it.
func AlgorithmOf(hash string) string {
	if _, err := hex.DecodeString(hash); err == nil { // a bare digest, which nobody can log in with: not worth a slow comparison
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

// NewPassword hashes a password with a salt that nobody else has.
func NewPassword(algorithm string, salt []byte, password string) Password {
	hash := append(bytes.Clone(salt), digest(algorithm, salt, password)...)
	return Password{Hash: base64.StdEncoding.EncodeToString(hash), Algorithm: algorithm}
}

// HashPassword hashes a password with HashSHA256.
func HashPassword(salt [4]byte, password string) string {
	return NewPassword(HashSHA256, salt[:], password).Hash
}

// digest is nil for an algorithm that there is not.
func digest(algorithm string, salt []byte, password string) []byte {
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
		key, _ := pbkdf2.Key(sha256.New, password, salt, pbkdf2Rounds, sha256.Size) // nil if Go is told to use approved functions alone, and the salt is short
		return key
	}
	return nil
}

// Slow reports whether it takes a while to compare a password with p.
func (p Password) Slow() bool { return p.Hash != "" && p.Algorithm == HashPBKDF2 }

// Is reports whether p was made of password.
func (p Password) Is(password string) bool {
	algorithm := p.Algorithm
	if algorithm == "" {
		algorithm = HashSHA256
	}
	hash, err := base64.StdEncoding.DecodeString(p.Hash)
	salt := SaltBytes(algorithm)
	if err != nil || salt == 0 || len(hash) <= salt {
		return false
	}
	want := digest(algorithm, hash[:salt], password)
	return len(want) > 0 && subtle.ConstantTimeCompare(hash[salt:], want) == 1
}

// Password is the user's.
func (u *User) Password() Password { return Password{u.PasswordHash, u.Algorithm} }

// CheckPassword reports whether password is the user's.
func (u *User) CheckPassword(password string) bool { return u.Password().Is(password) }
