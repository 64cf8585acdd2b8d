package ldap

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"warren/auth"
)

// pattern is a string with variables, such as cn=${username},ou=People.
type pattern string

// variableNames lists all variables. Which of them are set depends on the query.
var variableNames = strings.Fields("username user_dn ad_domain ad_user vhost resource name permission routing_key client_id")

var variableRegexp = regexp.MustCompile(`\$\{([^}]*)\}`)

func (p pattern) checkVariables() error {
	for _, v := range variableRegexp.FindAllStringSubmatch(string(p), -1) {
		if !slices.Contains(variableNames, v[1]) {
			return fmt.Errorf("%s in %q is not one of ${%s}", v[0], p, strings.Join(variableNames, "} ${"))
		}
	}
	return nil
}

// expand replaces each variable with its value, as transformed by escape.
func (p pattern) expand(values map[string]string, escape func(variable, value, before string) string) (string, error) {
	var out strings.Builder
	pos := 0
	for _, v := range variableRegexp.FindAllStringSubmatchIndex(string(p), -1) {
		name := string(p[v[2]:v[3]])
		value, ok := values[name]
		switch {
		case !ok && strings.HasPrefix(name, "ad_"):
			return "", auth.Denial(fmt.Sprintf(`the username is not of the form DOMAIN\name, which %q requires`, p))
		case !ok:
			return "", fmt.Errorf("${%s} in %q has no value in this query", name, p)
		}
		out.WriteString(string(p[pos:v[0]]))
		out.WriteString(escape(name, value, string(p[:v[0]])))
		pos = v[1]
	}
	out.WriteString(string(p[pos:]))
	return out.String(), nil
}

// expandDN expands a distinguished name. A variable within an attribute's value is escaped, so a username
// such as "x,ou=Admins" cannot add components. Elsewhere the value is inserted verbatim, so a pattern that is
// a single variable accepts an Active Directory name or a whole distinguished name.
func (p pattern) expandDN(values map[string]string) (string, error) {
	return p.expand(values, func(variable, value, before string) string {
		part := before[strings.LastIndexByte(before, ',')+1:]
		if variable == "user_dn" || !strings.Contains(part, "=") {
			return value
		}
		return ldap.EscapeDN(value)
	})
}

// expandText expands the pattern without escaping.
func (p pattern) expandText(values map[string]string) (string, error) {
	return p.expand(values, func(_, value, _ string) string { return value })
}

// expandRegexp expands a regular expression, quoting the values.
func (p pattern) expandRegexp(values map[string]string) (string, error) {
	return p.expand(values, func(_, value, _ string) string { return regexp.QuoteMeta(value) })
}

// userVariables returns the variables that all queries have. A name of the form
// DOMAIN\name also sets ad_domain and ad_user.
func userVariables(user string) map[string]string {
	values := map[string]string{"username": user}
	if domain, name, ok := strings.Cut(user, `\`); ok && domain != "" && name != "" && !strings.Contains(name, `\`) {
		values["ad_domain"], values["ad_user"] = domain, name
	}
	return values
}
