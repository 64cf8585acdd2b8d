package safetext

import (
	"regexp"
	"strings"
)

// mask replaces a password, as in url.URL.Redacted.
const mask = "xxxxx"

// secretName matches the names of query parameters that hold a secret.
const secretName = `(?i:[\w.-]*(?:password|passwd|pwd|secret|token|api[_-]?key))`

var (
	// A URL in a text ends at white space or a quote, so a match never extends past the end of a JSON string.
	// The password extends to the last @ in the URL, because users often do not escape special characters in
	// passwords.
	userInfo    = regexp.MustCompile(`(:\\?/\\?/[^\s"\\:/]*:)(?:[^\s"\\]|\\.)*@`)
	querySecret = regexp.MustCompile(`((?:[?&]|\\u0026)` + secretName + `=)(?:[^\s"\\&]|\\[^"u])+`)
	secretKey   = regexp.MustCompile(`^` + secretName + `$`)
)

// Redact masks the passwords of the URLs in a text. It cannot find the end of a password that has
// white space or a quote: use URL for a value that is known to be one URL.
func Redact(text string) string {
	if !strings.Contains(text, "://") && !strings.Contains(text, `:\/\/`) {
		return text
	}
	return querySecret.ReplaceAllString(userInfo.ReplaceAllString(text, "${1}"+mask+"@"), "${1}"+mask)
}

// URL masks the password of one URL, which may be malformed or lack its scheme.
func URL(address string) string {
	if at := strings.LastIndexByte(address, '@'); at >= 0 {
		from := 0
		if i := strings.IndexByte(address[:at], ':'); i >= 0 && strings.HasPrefix(address[i:], "://") {
			from = i + len("://")
		}
		if i := strings.IndexByte(address[from:at], ':'); i >= 0 {
			address = address[:from+i+1] + mask + address[at:]
		}
	}
	return querySecret.ReplaceAllString(address, "${1}"+mask)
}

// IsSecretParameter reports whether a query parameter of this name holds a secret.
func IsSecretParameter(name string) bool { return secretKey.MatchString(name) }
