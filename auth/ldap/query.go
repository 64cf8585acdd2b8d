package ldap

import (
	"errors"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"warren/internal/erlang"
)

// Query is an authorization query in RabbitMQ's syntax, such as {in_group,
// "cn=${vhost},ou=Groups,dc=example,dc=com"}. The zero value allows everything.
type Query struct {
	text string
	root node
}

// ParseQuery parses a query.
func ParseQuery(text string) (Query, error) {
	t, err := parseTerm(text)
	if err != nil {
		return Query{}, err
	}
	n, err := parseNode(&t)
	return Query{t.String(), n}, err
}

// String returns the query's text on one line.
func (q Query) String() string { return q.text }

// Tags maps user tags to the queries that grant them.
type Tags struct {
	text  string
	names []string
	roots []node
}

// ParseTags parses a list such as [{administrator, {in_group, "…"}}].
func ParseTags(text string) (Tags, error) {
	t, err := parseTerm(text)
	if err != nil {
		return Tags{}, err
	}
	tags := Tags{text: t.String()}
	if t.Kind != erlang.List {
		return Tags{}, fmt.Errorf("%s is not a list such as [{administrator, {constant, false}}]", &t)
	}
	for _, p := range t.Parts {
		if p.Kind != erlang.Tuple || len(p.Parts) != 2 || p.Parts[0].Text == "" {
			return Tags{}, fmt.Errorf("%s is not a pair of a tag and a query", &p)
		}
		n, err := parseNode(&p.Parts[1])
		if err != nil {
			return Tags{}, err
		}
		tags.names, tags.roots = append(tags.names, p.Parts[0].Text), append(tags.roots, n)
	}
	return tags, nil
}

// String returns the list's text on one line.
func (t Tags) String() string { return t.text }

// node is a boolean expression in a query. eval returns an empty reason if it is true, and otherwise the
// reason why it is false. An error means that the result is unknown. It propagates to the enclosing node, so
// that negating an unknown result never grants access.
type node interface {
	eval(env *queryEnv) (reason string, err error)
}

// queryEnv is the environment in which a query about a user is evaluated.
type queryEnv struct {
	userDN    string
	groupBase string // search base for nested groups
	values    map[string]string
	// search returns the entries that match a filter, or none if base does not exist.
	search func(base string, scope int, filter string, attributes ...string) ([]*ldap.Entry, error)
}

// value is an expression that evaluates to a list of strings.
type value interface {
	evalStrings(env *queryEnv, expand expandFunc) ([]string, error)
}

// expandFunc is one of the expand methods of pattern.
type expandFunc func(pattern, map[string]string) (string, error)

type (
	constantNode struct{ result bool }
	existsNode   struct{ dn pattern }
	inGroupNode  struct {
		dn        pattern
		attribute string
	}
	inGroupNestedNode struct {
		inGroupNode
		scope int
	}
	notNode struct {
		operand node
		text    string
	}
	andNode struct{ operands []node }
	orNode  struct{ operands []node }
	forNode struct{ clauses []forClause } // "for" in RabbitMQ's syntax
	// forClause applies if variable equals value.
	forClause struct {
		variable, value string
		query           node
	}
	equalsNode struct{ a, b value }
	matchNode  struct{ text, expression value }

	attributeValue struct {
		dn   pattern
		name string
	}
)

func (c constantNode) eval(*queryEnv) (string, error) {
	if c.result {
		return "", nil
	}
	return "the query is {constant, false}", nil
}

func (e existsNode) eval(env *queryEnv) (string, error) {
	dn, err := e.dn.expandDN(env.values)
	if err != nil {
		return "", err
	}
	entries, err := env.search(dn, ldap.ScopeBaseObject, matchAllFilter)
	if err == nil && len(entries) == 0 {
		return fmt.Sprintf("%q does not exist", dn), nil
	}
	return "", err
}

func (g inGroupNode) eval(env *queryEnv) (string, error) {
	dn, err := g.dn.expandDN(env.values)
	if err != nil {
		return "", err
	}
	entries, err := env.search(dn, ldap.ScopeBaseObject, equalityFilter(g.attribute, env.userDN))
	if err == nil && len(entries) == 0 {
		return g.notMemberReason(env, dn), nil
	}
	return "", err
}

func (g inGroupNode) notMemberReason(env *queryEnv, dn string) string {
	return fmt.Sprintf("%q is not a %s of %q", env.userDN, g.attribute, dn)
}

// groupsMax limits the number of groups that a nested search visits.
const groupsMax = 1000

func (g inGroupNestedNode) eval(env *queryEnv) (string, error) {
	dn, err := g.dn.expandDN(env.values)
	if err != nil {
		return "", err
	}
	queue := []string{env.userDN}
	for i := 0; i < len(queue); i++ {
		if i == groupsMax {
			return "", fmt.Errorf("%q is in more than %d groups", env.userDN, groupsMax)
		}
		groups, err := env.search(env.groupBase, g.scope, equalityFilter(g.attribute, queue[i]))
		if err != nil {
			return "", err
		}
		for _, group := range groups {
			if equalDN(group.DN, dn) {
				return "", nil
			}
			if !slices.ContainsFunc(queue, func(seen string) bool { return equalDN(seen, group.DN) }) {
				queue = append(queue, group.DN)
			}
		}
	}
	return g.notMemberReason(env, dn) + ", or of a nested group", nil
}

// equalDN reports whether two distinguished names are equal, ignoring case.
func equalDN(a, b string) bool {
	if strings.EqualFold(a, b) {
		return true
	}
	x, err := ldap.ParseDN(a)
	y, err2 := ldap.ParseDN(b)
	return err == nil && err2 == nil && x.EqualFold(y)
}

func (n notNode) eval(env *queryEnv) (string, error) {
	reason, err := n.operand.eval(env)
	if err != nil || reason != "" {
		return "", err
	}
	return n.text + " is true", nil
}

func (n andNode) eval(env *queryEnv) (string, error) {
	for _, p := range n.operands {
		if reason, err := p.eval(env); err != nil || reason != "" {
			return reason, err
		}
	}
	return "", nil
}

func (n orNode) eval(env *queryEnv) (string, error) {
	var reasons []string
	var errs []error
	for _, p := range n.operands {
		reason, err := p.eval(env)
		if err == nil && reason == "" {
			return "", nil
		}
		reasons, errs = append(reasons, reason), append(errs, err)
	}
	if err := errors.Join(errs...); err != nil {
		return "", err
	}
	return "no alternative matched: " + strings.Join(reasons, "; "), nil
}

func (n forNode) eval(env *queryEnv) (string, error) {
	for _, c := range n.clauses {
		if v, ok := env.values[c.variable]; ok && v == c.value {
			return c.query.eval(env)
		} else if !ok {
			return "", fmt.Errorf("%s has no value in this query", c.variable)
		}
	}
	return "", fmt.Errorf("{for, …} has no clause for %s = %q", n.clauses[0].variable, env.values[n.clauses[0].variable])
}

func (n equalsNode) eval(env *queryEnv) (string, error) {
	x, y, err := evalOperands(env, n.a, n.b, pattern.expandText)
	if err != nil || slices.ContainsFunc(x, func(s string) bool { return slices.Contains(y, s) }) {
		return "", err
	}
	return fmt.Sprintf("%q is not %q", x, y), nil
}

func (n matchNode) eval(env *queryEnv) (string, error) {
	texts, expressions, err := evalOperands(env, n.text, n.expression, pattern.expandRegexp)
	if err != nil {
		return "", err
	}
	for _, e := range expressions {
		re, err := regexp.Compile(e)
		if err != nil {
			return "", err
		}
		if slices.ContainsFunc(texts, re.MatchString) {
			return "", nil
		}
	}
	return fmt.Sprintf("%q does not match %q", texts, expressions), nil
}

// evalOperands evaluates x as plain text, and y with expand.
func evalOperands(env *queryEnv, x, y value, expand expandFunc) (xs, ys []string, err error) {
	if xs, err = x.evalStrings(env, pattern.expandText); err == nil {
		ys, err = y.evalStrings(env, expand)
	}
	return xs, ys, err
}

func (p pattern) evalStrings(env *queryEnv, expand expandFunc) ([]string, error) {
	s, err := expand(p, env.values)
	return []string{s}, err
}

func (a attributeValue) evalStrings(env *queryEnv, _ expandFunc) ([]string, error) {
	dn, err := a.dn.expandDN(env.values)
	if err != nil {
		return nil, err
	}
	return env.readAttribute(dn, a.name)
}

const matchAllFilter = "(objectClass=*)"

// equalityFilter returns a filter for entries whose attribute has the given value.
func equalityFilter(attribute, value string) string {
	return "(" + attribute + "=" + ldap.EscapeFilter(value) + ")"
}
