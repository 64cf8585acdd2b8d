package history

import (
	"regexp"
	"slices"
	"strings"
)

const digits = "0123456789"

var (
	wordPattern = regexp.MustCompile(`[\pL\pN]+`)
	// brokersNamePattern matches the names that the broker generates, and those that imitate them.
	brokersNamePattern = regexp.MustCompile(`^amq\.|\.gen-`)
)

// looksGenerated reports whether a name has a part that no person has chosen, such as a UUID or the number of a process.
func looksGenerated(name string) bool {
	return brokersNamePattern.MatchString(name) || slices.ContainsFunc(wordPattern.FindAllString(name, -1), isIdentifier)
}

func isIdentifier(word string) bool {
	count := 0
	for _, c := range word {
		if strings.ContainsRune(digits, c) {
			count++
		}
	}

	isHex := strings.Trim(word, digits+"abcdefABCDEF") == ""
	return count >= 4 || count > 0 && (isHex && len(word) >= 6 || len(word) >= 16)
}
