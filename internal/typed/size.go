package typed

import (
	"regexp"
	"strings"
)

const sizeKind = "a size, such as 131072, 500MB or 2GiB"

// sizePattern matches a size. Its groups are the number, the prefix of the unit, and the "i" of a binary one.
var sizePattern = regexp.MustCompile(`^(?i)([^-].*?) ?(?:([kmgtp])(i?))?(?:b|bytes?)?$`)

// readSize reads a number of bytes. base is what one k means, unless an "i" follows it.
func readSize(text string, base int64) (int64, error) {
	m := sizePattern.FindStringSubmatch(text)
	if m == nil {
		return 0, errMalformed
	}

	number, prefix, isBinary := m[1], strings.ToLower(m[2]), m[3] != ""
	n, err := readNumber(text, number)
	if err != nil {
		return 0, err
	}
	if prefix == "" {
		return toInteger(n)
	}

	if isBinary {
		base = 1024
	}
	unit := int64(1)
	for range strings.Index(" kmgtp", prefix) {
		unit *= base
	}
	return scale(n, unit)
}
