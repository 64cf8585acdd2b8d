package oauth

import (
	"net/url"
	"regexp"
	"strings"
)

// syntax is the language of the patterns in scopes.
type syntax interface {
	// matches reports whether a pattern matches a whole name in a vhost.
	matches(pattern, name, vhost string) bool
	// quote returns the pattern that matches only a text. It has no slash, which separates the patterns of a scope.
	quote(text string) string
	// anything returns the pattern that matches every name.
	anything() string
	// isVariable reports whether a text in braces names a variable.
	isVariable(name string) bool
}

func (s *Server) syntax() syntax {
	if isSet(s.RegexpScopes) {
		return regexpSyntax{}
	}
	return wildcardSyntax{}
}

type wildcardSyntax struct{}

func (wildcardSyntax) matches(p, name, vhost string) bool { return pattern(p).matches(name, vhost) }
func (wildcardSyntax) quote(text string) string           { return url.QueryEscape(text) }
func (wildcardSyntax) anything() string                   { return "*" }
func (wildcardSyntax) isVariable(string) bool             { return true }

type regexpSyntax struct{}

// regexpBytesMax is RabbitMQ's limit.
const regexpBytesMax = 2048

var (
	// flagsPattern matches a group that sets flags, such as (?i). In RabbitMQ, a scope that has one grants nothing.
	flagsPattern      = regexp.MustCompile(`\(\?[-imsU]`)
	repetitionPattern = regexp.MustCompile(`^\d+(,\d*)?$`)
)

func (s regexpSyntax) matches(p, name, vhost string) bool {
	p = strings.ReplaceAll(p, vhostVariable, s.quote(vhost))
	if len(p) > regexpBytesMax || flagsPattern.MatchString(p) {
		return false
	}

	re, err := regexp.Compile(p)
	if err != nil {
		return false
	}

	re.Longest()
	match := re.FindStringIndex(name)
	return match != nil && match[0] == 0 && match[1] == len(name)
}

func (regexpSyntax) quote(text string) string {
	return strings.ReplaceAll(regexp.QuoteMeta(text), "/", `\x2f`)
}

func (regexpSyntax) anything() string            { return ".*" }
func (regexpSyntax) isVariable(name string) bool { return !repetitionPattern.MatchString(name) }
