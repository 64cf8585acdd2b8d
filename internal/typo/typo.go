// Package typo compares an unknown name, such as that of a setting or a command, with known names.
package typo

import (
	"cmp"
	"regexp"
	"slices"
	"strings"
)

// editsMax is the greatest distance between a mistyped name and the intended one.
const editsMax = 3

// accessWords matches the words of settings that concern logins, TLS or the addresses of listeners.
var accessWords = regexp.MustCompile(`auth|login|user|guest|passw|secret|credential|token|session|permission|access|secur|restrict|` +
	`allow|deny|disable|require|only|definition|ssl|tls|cert|cipher|verify|trust|fips|` +
	`listen|loopback|interface|address|ifaddr|netns|bind|host|proxy|(?:^|[^a-z])(?:ips?|acls?)(?:$|[^a-z])`)

// MayRestrict reports whether an unknown name may be meant to restrict access: it has a word about
// access, or it is a few edits away from a known name.
func MayRestrict(name string, known []string) bool {
	name = strings.ToLower(name)
	return accessWords.MatchString(name) || slices.ContainsFunc(known, func(k string) bool { return Edits(name, k) <= min(editsMax, len(k)/2) })
}

// Nearest returns the known name that an unknown one probably means, or "". If no name is a few edits
// away, it returns the shortest one that contains the unknown name.
func Nearest(unknown string, known []string) string {
	normalize := func(name string) string {
		return strings.ToLower(strings.ReplaceAll(strings.TrimLeft(name, "-"), "-", "_"))
	}
	unknown = normalize(unknown)
	nearest, containing, distance := "", "", min(editsMax, (len(unknown)+1)/3)+1
	for _, name := range known {
		if d := Edits(unknown, normalize(name)); d < distance {
			nearest, distance = name, d
		}
		if len(unknown) > editsMax && strings.Contains(normalize(name), unknown) && (containing == "" || len(name) < len(containing)) {
			containing = name
		}
	}
	return cmp.Or(nearest, containing)
}

// maxComparedBytes bounds the work of Edits for long input that cannot be a name.
const maxComparedBytes = 128

// Edits returns the Levenshtein distance between a and b, in bytes.
func Edits(a, b string) int {
	a, b = a[:min(len(a), maxComparedBytes)], b[:min(len(b), maxComparedBytes)]
	row := make([]int, len(b)+1) // distances from the current prefix of a to every prefix of b
	for j := range row {
		row[j] = j
	}
	for i := range len(a) {
		diagonal := row[0]
		row[0] = i + 1
		for j := range len(b) {
			replace := diagonal
			if a[i] != b[j] {
				replace++
			}
			diagonal = row[j+1]
			row[j+1] = min(replace, row[j]+1, row[j+1]+1)
		}
	}
	return row[len(b)]
}
