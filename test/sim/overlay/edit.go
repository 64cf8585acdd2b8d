package overlay

import (
	"fmt"
	"regexp"
	"strings"
)

// edit changes a file of the standard library. No edit adds a line, so stack traces match the installed source.
type edit struct {
	file     string
	pattern  string
	template string // ${0} is the match
	repeated bool   // the pattern may match more than once
}

func replace(file, text, replacement string) edit {
	return edit{file: file, pattern: regexp.QuoteMeta(text), template: replacement}
}

func replaceAll(file, text, replacement string) edit {
	e := replace(file, text, replacement)
	e.repeated = true
	return e
}

func before(file, text, code string) edit { return replace(file, text, code+"; ${0}") }

func after(file, text, code string) edit {
	if strings.HasSuffix(text, "{") {
		return replace(file, text, "${0} "+code)
	}
	return replace(file, text, "${0}; "+code)
}

// atStart inserts code at the start of a function.
func atStart(file, function, code string) edit {
	return edit{file: file, pattern: `(?m)^func ` + function + `\(.*\{$`, template: "${0} " + code}
}

func (e edit) apply(source string) (string, error) {
	pattern := regexp.MustCompile(e.pattern)
	matches := len(pattern.FindAllStringIndex(source, -1))
	if matches == 0 || matches > 1 && !e.repeated {
		return "", fmt.Errorf("%s has %d matches of %q", e.file, matches, e.pattern)
	}
	return pattern.ReplaceAllString(source, e.template), nil
}
