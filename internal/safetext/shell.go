package safetext

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"unicode/utf8"
)

var shellSafePattern = regexp.MustCompile(`^[\w./@:-]+$`)

// ShellWord quotes a word of a suggested command. It returns only printable characters: any others would be lost
// in a copy, or make the output put the command into double quotes, in which a shell expands names.
func ShellWord(word string) string {
	if shellSafePattern.MatchString(word) {
		return word
	}
	if utf8.ValidString(word) && !strings.ContainsFunc(word, func(r rune) bool { return !strconv.IsPrint(r) }) {
		return "'" + strings.ReplaceAll(word, "'", `'\''`) + "'"
	}
	var escaped strings.Builder
	for _, b := range []byte(word) {
		if shellSafePattern.Match([]byte{b}) {
			escaped.WriteByte(b)
		} else {
			fmt.Fprintf(&escaped, `\%03o`, b)
		}
	}
	return "$'" + escaped.String() + "'"
}
