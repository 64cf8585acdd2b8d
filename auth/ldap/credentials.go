package ldap

import (
	"strings"
	"unicode"

	"warren/auth"
)

// A bind succeeds without a check of the password if the directory takes the name or the password for
// empty (RFC 4513 §5.1.1 and §5.1.2). Directories trim and normalize both first, and those written in C
// may stop at a NUL.

// mayBeAnonymous reports whether a directory may take a name for the empty one.
func mayBeAnonymous(name string) bool {
	return !strings.ContainsFunc(auth.Normalize(name), func(r rune) bool { return unicode.IsLetter(r) || unicode.IsDigit(r) })
}

// checkName refuses a name that a directory would take for a different one, case aside. Queries and
// the audit trail then see the name that the directory has checked. The name of a certificate is its
// issuer's choice.
func checkName(name, mechanism string) error {
	switch {
	case mayBeAnonymous(name):
		return auth.No("the username is empty, or has no letter or digit")
	case mechanism != "EXTERNAL" && name != auth.Normalize(name):
		return auth.No("the username has extra spaces, invisible characters or alternative Unicode forms: use its normalized form (NFKC)")
	}
	return nil
}

func checkPassword(password string) error {
	switch {
	case auth.Normalize(password) == "":
		return auth.No("the password is empty")
	case strings.Contains(password, "\x00"):
		return auth.No("the password has a NUL character")
	}
	return nil
}
