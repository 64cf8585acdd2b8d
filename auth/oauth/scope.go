package oauth

import (
	"net/url"
	"slices"
	"strings"
)

// scope is a RabbitMQ scope without its prefix, such as write:VHOST/NAME or write:VHOST/EXCHANGE/KEY. It
// grants a permission on the resources that its patterns match.
type scope struct {
	permission  string // configure, write or read
	vhost, name string // patterns, like key
	key         string // routing key of a topic
	hasKey      bool   // the scope has a routing key, which topic access requires
}

// parseScope parses a scope. It returns false for any other form, which grants nothing.
func parseScope(text string) (s scope, ok bool) {
	permission, rest, _ := strings.Cut(text, ":")
	parts := strings.Split(rest, "/")
	if !slices.Contains([]string{"configure", "write", "read"}, permission) || len(parts) < 2 || len(parts) > 3 {
		return scope{}, false
	}
	s = scope{permission: permission, vhost: parts[0], name: parts[1], hasKey: len(parts) == 3}
	if s.hasKey {
		s.key = parts[2]
	}
	return s, true
}

// vhostVariable is replaced by the vhost that is being accessed.
const vhostVariable = "{vhost}"

// pattern is a part of a scope in wildcardSyntax: * matches any run of characters, and all else is percent-encoded.
type pattern string

// matches reports whether a pattern matches a name in a vhost.
func (p pattern) matches(name, vhost string) bool {
	literals := strings.Split(strings.ReplaceAll(string(p), vhostVariable, url.QueryEscape(vhost)), "*")
	for i, literal := range literals {
		var err error
		if literals[i], err = url.QueryUnescape(literal); err != nil {
			return false
		}
	}
	first, last := literals[0], literals[len(literals)-1]
	if len(literals) == 1 {
		return name == first
	}
	if len(name) < len(first)+len(last) || !strings.HasPrefix(name, first) || !strings.HasSuffix(name, last) {
		return false
	}
	name = name[len(first) : len(name)-len(last)]
	for _, literal := range literals[1 : len(literals)-1] {
		_, rest, found := strings.Cut(name, literal)
		if !found {
			return false
		}
		name = rest
	}
	return true
}

// expandClaims replaces each {claim} with the token's claim, escaped so that it cannot act as a pattern. It
// returns false if a claim is missing or not a string, and the scope then grants nothing.
func expandClaims(text string, c claims, s syntax) (string, bool) {
	var b strings.Builder
	for {
		before, rest, found := strings.Cut(text, "{")
		name, after, hasClosingBrace := strings.Cut(rest, "}")
		b.WriteString(before)
		if !found {
			return b.String(), true
		}
		value, isString := c[name].(string)
		switch {
		case !hasClosingBrace:
			return "", false
		case "{"+name+"}" == vhostVariable, !s.isVariable(name): // the vhost is expanded by matches
			b.WriteString("{" + name + "}")
		case isString:
			b.WriteString(s.quote(value))
		default:
			return "", false
		}
		text = after
	}
}
