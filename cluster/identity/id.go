package identity

import (
	"crypto/rand"
	"encoding/hex"
	"strings"
)

// IDBytes is the length of a node or cluster id: 16 lower-case hex digits.
const IDBytes = 16

// NewID returns a random id.
func NewID() string {
	var b [IDBytes / 2]byte
	rand.Read(b[:]) // never fails: crypto/rand ends the process instead
	return hex.EncodeToString(b[:])
}

// ValidID reports whether s is a well-formed node or cluster id.
func ValidID(s string) bool {
	if len(s) != IDBytes {
		return false
	}
	for _, c := range []byte(s) {
		if (c < '0' || c > '9') && (c < 'a' || c > 'f') {
			return false
		}
	}
	return true
}

// AppendID appends an id as a fixed-length field. An empty id is encoded as zeros.
func AppendID(dst []byte, id string) []byte {
	var b [IDBytes]byte
	copy(b[:], id)
	return append(dst, b[:]...)
}

// ReadID decodes a field written by AppendID. b must have at least IDBytes bytes.
func ReadID(b []byte) string { return strings.TrimRight(string(b[:IDBytes]), "\x00") }
