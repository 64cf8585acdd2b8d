package api

import (
	"fmt"
	"math/big"
	"regexp"
	"strings"

	"warren/internal/safetext"
)

// sizePattern matches a size. Its groups are the number, the unit prefix (k, m, g, t or p) and the "i" of a
// binary unit.
var sizePattern = regexp.MustCompile(`^([0-9]{1,19}(?:\.[0-9]{1,19})?) *(?:([kmgtp])(i?))?b?$`)

// ParseSize reads a number of bytes in the units of RabbitMQ's memory and disk limits: 2G and 2GB are
// powers of 1000, 2Gi and 2GiB powers of 1024.
func ParseSize(v string) (uint64, error) {
	found := sizePattern.FindStringSubmatch(strings.ToLower(strings.TrimSpace(v)))
	if found != nil && (found[2] != "" || !strings.Contains(found[1], ".")) {
		size, _ := new(big.Rat).SetString(found[1]) // validated by sizePattern
		base := big.NewRat(1000, 1)
		if found[3] != "" {
			base = big.NewRat(1024, 1)
		}
		for range strings.Index(" kmgtp", found[2]) {
			size.Mul(size, base)
		}
		if n := new(big.Int).Quo(size.Num(), size.Denom()); n.IsInt64() {
			return n.Uint64(), nil
		}
	}
	return 0, fmt.Errorf("%q is not a size in bytes, like 2147483648, 2GiB or 2GB", v)
}

// ParseList splits a comma-separated list, and omits empty items.
func ParseList(v string) (out []string) {
	for _, s := range strings.Split(v, ",") {
		if s = strings.TrimSpace(s); s != "" {
			out = append(out, s)
		}
	}
	return out
}

// errorBytesMax bounds the reason in a response, which can quote a request of many megabytes.
const errorBytesMax = 16 << 10

// Shorten prepares an error text for a response: it masks the passwords in URLs, and truncates a long text.
func Shorten(reason string) string {
	reason = safetext.Redact(reason)
	if len(reason) <= errorBytesMax {
		return reason
	}
	return strings.ToValidUTF8(reason[:errorBytesMax], "") + "..."
}
