// Package erlang parses Erlang terms, the syntax of RabbitMQ's LDAP queries, JMS selectors and advanced
// configuration. It does not interpret them.
package erlang

import (
	"regexp"
	"strings"
)

// Term is an Erlang term.
type Term struct {
	Kind  Kind
	Text  string // of an atom, a string, a number or a function
	Parts []Term // of a tuple or a list; a map has a tuple of key and value for each entry
	Line  int    // 1-based line on which the term starts
}

// Kind is the type of a term.
type Kind int

// The kinds of terms. A binary is a String.
const (
	Atom Kind = iota
	String
	Number
	Function
	Tuple
	List
	Map
)

// Is reports whether t is the atom name.
func (t *Term) Is(name string) bool { return t.Kind == Atom && t.Text == name }

// String formats the term so that Parse reads it back.
func (t *Term) String() string {
	var parts []string
	for _, p := range t.Parts {
		if t.Kind == Map {
			parts = append(parts, p.Parts[0].String()+" => "+p.Parts[1].String())
		} else {
			parts = append(parts, p.String())
		}
	}
	switch t.Kind {
	case Tuple:
		return "{" + strings.Join(parts, ", ") + "}"
	case List:
		return "[" + strings.Join(parts, ", ") + "]"
	case Map:
		return "#{" + strings.Join(parts, ", ") + "}"
	case String:
		return quote(t.Text, `"`)
	case Number:
		return t.Text
	case Function:
		return "fun " + t.Text
	}
	if unquotedAtom.MatchString(t.Text) && t.Text != "and" && t.Text != "or" && t.Text != "not" && t.Text != "fun" {
		return t.Text
	}
	return quote(t.Text, `'`)
}

// unquotedAtom matches the atoms that need no quotes. It also matches Erlang's reserved words, which do need
// them.
var unquotedAtom = regexp.MustCompile(`^[a-z][A-Za-z0-9_@]*$`)

func quote(text, mark string) string {
	return mark + strings.NewReplacer(`\`, `\\`, mark, `\`+mark, "\n", `\n`, "\r", `\r`).Replace(text) + mark
}
