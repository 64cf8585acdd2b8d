package auth

import (
	"encoding/hex"
	"regexp"
	"strings"
	"unicode"
	"unicode/utf8"

	"golang.org/x/text/cases"
	"golang.org/x/text/unicode/norm"
)

// isIgnorable reports whether directories drop a character before they compare names (RFC 4518 §2.2).
func isIgnorable(r rune) bool {
	return !unicode.IsSpace(r) && (r == '\u1806' || r == '\ufffc' ||
		unicode.In(r, unicode.Cc, unicode.Cf, unicode.Variation_Selector, unicode.Other_Default_Ignorable_Code_Point))
}

// Normalize returns a name in the form that directories compare, except for case (RFC 4518): in NFKC, without
// control and invisible characters, trimmed, and with single spaces between words.
func Normalize(name string) string {
	name = strings.Map(func(r rune) rune {
		if isIgnorable(r) || r == utf8.RuneError {
			return -1
		}
		return r
	}, name)
	return strings.Join(strings.Fields(norm.NFKC.String(name)), " ")
}

var (
	// attributeType matches a type in a distinguished name with the separators around it. Types have
	// aliases, such as uid, userid and a numeric identifier.
	attributeType  = regexp.MustCompile(`(?:^|[ "]*[,;+]) *[\w.-]+ *=[ "]*`)
	escapeSequence = regexp.MustCompile(`\\(?:[0-9a-fA-F]{2}|.)`)
)

// foldName returns the same key for all spellings that a directory may treat as one name: those that
// Normalize unifies, those that differ in case or (in Active Directory) in accents, and the equivalent forms
// of a distinguished name (RFC 4514). Different users can share a key, so it must only be used to restrict
// access.
func foldName(name string) string {
	if strings.Contains(name, "=") {
		name = escapeSequence.ReplaceAllStringFunc(name, func(s string) string {
			if b, err := hex.DecodeString(s[1:]); err == nil {
				return string(b)
			}
			return s[1:]
		})
		name = strings.TrimRight(attributeType.ReplaceAllString(Normalize(name), ","), ` ",;`)
	}
	return strings.Map(func(r rune) rune {
		switch {
		case r >= '\u0300' && r <= '\u036f': // combining accents
			return -1
		case r == 'ı': // its upper case is I
			return 'i'
		}
		return r
	}, norm.NFKD.String(cases.Fold().String(Normalize(name))))
}
