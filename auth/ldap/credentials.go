package ldap

import (
	"strings"
	"unicode"

	"warren/auth"
)

// A bind succeeds without a password check if the directory treats the name or the password as empty (RFC
// 4513 §5.1.1 and §5.1.2). Directories trim and normalize both first, and those written in C may stop at a
// NUL.

// mayBeAnonymous reports whether a directory may treat name as empty.
func mayBeAnonymous(name string) bool {
	return !strings.ContainsFunc(auth.Normalize(name), func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) })
}

// checkName rejects a name that a directory would normalize to a different one, ignoring case. This ensures
// that queries and the audit trail use the same name that the directory checked. A name from a certificate is
// exempt, because the certificate's issuer chose it.
func checkName(name, mechanism string) error {
	switch {
	case mayBeAnonymous(name):
		return auth.Denial("the username is empty, or has no letter or digit")
	case mechanism != "EXTERNAL" && name != auth.Normalize(name):
		return auth.Denial("the username has extra spaces, invisible characters or alternative Unicode forms: use its normalized form (NFKC)")
	}
	return nil
}

func checkPassword(password string) error {
	switch {
	case auth.Normalize(password) == "":
		return auth.Denial("the password is empty")
	case strings.Contains(password, "\x00"):
		return auth.Denial("the password has a NUL character")
	}
	return nil
}
