package api

import (
	"strings"

	"warren/internal/safetext"
)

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
