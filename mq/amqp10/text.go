package amqp10

import (
	"encoding/hex"
	"strings"
	"uuid"
)

const (
	uuidPrefix     = "urn:uuid:"
	queuePrefix    = "/queues/"
	exchangePrefix = "/exchanges/"
)

func formatUUID(b []byte) string { return uuidPrefix + uuid.UUID(b).String() }

// parseUUID accepts only the form of formatUUID. Any other identifier stays a string.
func parseUUID(urn string) (b []byte, ok bool) {
	if !strings.HasPrefix(urn, uuidPrefix) {
		return nil, false
	}

	id, err := uuid.Parse(urn)
	return id[:], err == nil
}

// appendEscaped appends a name to an address, percent-encoded (RFC 3986).
func appendEscaped(address []byte, name string) []byte {
	const digits = "0123456789ABCDEF"
	for _, c := range []byte(name) {
		if 'a' <= c && c <= 'z' || 'A' <= c && c <= 'Z' || '0' <= c && c <= '9' || strings.IndexByte("-._~", c) >= 0 {
			address = append(address, c)
		} else {
			address = append(address, '%', digits[c>>4], digits[c&15])
		}
	}
	return address
}

// parseReplyTo returns the decoded queue name if address is a queue address, and any other address unchanged.
// It returns false for a malformed queue address.
func parseReplyTo(address string) (name string, ok bool) {
	s, isQueue := strings.CutPrefix(address, queuePrefix)
	if !isQueue {
		return address, true
	}
	return unescape(s)
}

// KeyOfAddress returns the routing key of an address, if the address names the given exchange.
func KeyOfAddress(address, exchange string) (key string, ok bool) {
	rest, isExchange := strings.CutPrefix(address, exchangePrefix)
	name, key, hasKey := strings.Cut(rest, "/")
	if name, ok = unescape(name); !ok || !isExchange || !hasKey || name != exchange {
		return "", false
	}
	return unescape(key)
}

// unescape decodes one segment of an address.
func unescape(s string) (name string, ok bool) {
	var b []byte
	for i := 0; i < len(s); i++ {
		switch s[i] {
		case '/':
			return "", false
		case '%':
			c, _ := hex.DecodeString(s[i+1 : min(i+3, len(s))])
			if len(c) != 1 {
				return "", false
			}
			b, i = append(b, c[0]), i+2
		default:
			b = append(b, s[i])
		}
	}
	return string(b), true
}
