package ldap

import (
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/go-ldap/ldap/v3"

	"warren/internal/erlang"
)

// queryForms maps each kind of query to the example that error messages show.
var queryForms = map[string]string{
	"constant":        `{constant, true}`,
	"exists":          `{exists, "DN"}`,
	"in_group":        `{in_group, "DN"} or {in_group, "DN", "uniqueMember"}`,
	"in_group_nested": `{in_group_nested, "DN"} or {in_group_nested, "DN", "member", subtree}`,
	"not":             `{'not', QUERY}`,
	"and":             `{'and', [QUERY, QUERY]}`,
	"or":              `{'or', [QUERY, QUERY]}`,
	"for":             `{for, [{permission, configure, QUERY}, {permission, write, QUERY}]}`,
	"equals":          `{equals, "${username}", "ann"}`,
	"match":           `{match, "${name}", "^public-"}`,
	"string":          `{string, "${username}"}`,
	"attribute":       `{attribute, "${user_dn}", "department"}`,
}

// parseTerm parses a query as an Erlang term. An error quotes the input, which is safe because a query has no
// secrets.
func parseTerm(text string) (erlang.Term, error) {
	t, err := erlang.Parse(text)
	if syntax := (*erlang.SyntaxError)(nil); errors.As(err, &syntax) {
		err = fmt.Errorf("%w, at %.20q", err, text[syntax.Offset:])
	}
	return t, err
}

// parseNode converts a term to a query node.
func parseNode(t *erlang.Term) (node, error) {
	if t.Kind != erlang.Tuple || len(t.Parts) < 2 || t.Parts[0].Kind != erlang.Atom {
		return nil, fmt.Errorf("%s is not a query such as %s", t, queryForms["in_group"])
	}
	name, args := t.Parts[0].Text, t.Parts[1:]
	var n node
	var err error
	switch {
	case name == "constant" && len(args) == 1 && (args[0].Text == "true" || args[0].Text == "false"):
		return constantNode{args[0].Text == "true"}, nil
	case name == "exists" && len(args) == 1:
		dn, err := parsePattern(&args[0])
		return existsNode{dn}, err
	case name == "in_group" && len(args) <= 2:
		return parseGroup(args)
	case name == "in_group_nested" && len(args) <= 3:
		return parseNestedGroup(args)
	case name == "not" && len(args) == 1:
		n, err = parseNode(&args[0])
		return notNode{n, args[0].String()}, err
	case (name == "and" || name == "or") && len(args) == 1 && args[0].Kind == erlang.List:
		parts, err := parseNodes(args[0].Parts)
		if name == "or" {
			return orNode{parts}, err
		}
		return andNode{parts}, err
	case name == "for" && len(args) == 1 && len(args[0].Parts) > 0:
		return parseCases(args[0].Parts)
	case name == "equals" && len(args) == 2:
		a, b, err := parseValues(args)
		return equalsNode{a, b}, err
	case name == "match" && len(args) == 2:
		a, b, err := parseValues(args)
		if p, ok := b.(pattern); ok && err == nil {
			_, err = regexp.Compile(variableRegexp.ReplaceAllString(string(p), "x"))
		}
		return matchNode{a, b}, err
	}
	if form, ok := queryForms[name]; ok {
		return nil, fmt.Errorf("%s is not of the form %s", t, form)
	}
	return nil, fmt.Errorf("%s: unknown query %q", t, name)
}

func parseNodes(terms []erlang.Term) (nodes []node, err error) {
	for i := range terms {
		n, err := parseNode(&terms[i])
		if err != nil {
			return nil, err
		}
		nodes = append(nodes, n)
	}
	return nodes, nil
}

// attributeName matches a valid attribute name in a filter.
var attributeName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9.;-]*$`)

// parseGroup parses a group's DN and its membership attribute, which defaults to "member".
func parseGroup(args []erlang.Term) (g inGroupNode, err error) {
	g.attribute = "member"
	if len(args) > 1 {
		g.attribute = args[1].Text
	}
	if !attributeName.MatchString(g.attribute) {
		return g, fmt.Errorf("%q is not an attribute name", g.attribute)
	}
	g.dn, err = parsePattern(&args[0])
	return g, err
}

func parseNestedGroup(args []erlang.Term) (n inGroupNestedNode, err error) {
	n.scope = ldap.ScopeWholeSubtree
	if len(args) == 3 {
		switch scope := args[2].Text; {
		case slices.Contains([]string{"singlelevel", "single_level", "onelevel", "one_level"}, scope):
			n.scope = ldap.ScopeSingleLevel
		case scope != "subtree":
			return n, fmt.Errorf("%q is neither subtree nor onelevel", scope)
		}
	}
	n.inGroupNode, err = parseGroup(args[:min(len(args), 2)])
	return n, err
}

func parseCases(terms []erlang.Term) (n forNode, err error) {
	for _, t := range terms {
		if t.Kind != erlang.Tuple || len(t.Parts) != 3 || !slices.Contains(variableNames, t.Parts[0].Text) {
			return n, fmt.Errorf("%s is not of the form {permission, configure, QUERY}", &t)
		}
		part, err := parseNode(&t.Parts[2])
		if err != nil {
			return n, err
		}
		n.clauses = append(n.clauses, forClause{t.Parts[0].Text, t.Parts[1].Text, part})
	}
	return n, nil
}

func parseValues(args []erlang.Term) (a, b value, err error) {
	if a, err = parseValue(&args[0]); err == nil {
		b, err = parseValue(&args[1])
	}
	return a, b, err
}

func parseValue(t *erlang.Term) (value, error) {
	switch {
	case t.Kind == erlang.String:
		return parsePattern(t)
	case t.Kind == erlang.Tuple && len(t.Parts) == 2 && t.Parts[0].Text == "string":
		return parsePattern(&t.Parts[1])
	case t.Kind == erlang.Tuple && len(t.Parts) == 3 && t.Parts[0].Text == "attribute":
		dn, err := parsePattern(&t.Parts[1])
		return attributeValue{dn, t.Parts[2].Text}, err
	}
	return nil, fmt.Errorf("%s is neither a string nor of the form %s", t, queryForms["attribute"])
}

func parsePattern(t *erlang.Term) (pattern, error) {
	if t.Kind != erlang.String {
		return "", fmt.Errorf("%s is not a string in double quotes", t)
	}
	return pattern(t.Text), pattern(t.Text).checkVariables()
}
