package ldap

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/go-ldap/ldap/v3"

	"warren/auth"
)

// pattern is a text with variables in it, such as cn=${username},ou=People.
type pattern string

// variableNames are the variables that there are. Which of them have a value depends on the question.
var variableNames = strings.Fields("username user_dn ad_domain ad_user vhost resource name permission routing_key")

var variable = regexp.MustCompile(`\$\{([^}]*)\}`)

func (p pattern) check() error {
	for _, v := range variable.FindAllStringSubmatch(string(p), -1) {
		if !slices.Contains(variableNames, v[1]) {
			return fmt.Errorf("%s in %q is not one of ${%s}", v[0], p, strings.Join(variableNames, "} ${"))
		}
	}
	return nil
}

// expand puts values in, each as escape writes it.
func (p pattern) expand(values map[string]string, escape func(variable, value, before string) string) (string, error) {
	var out strings.Builder
	at := 0
	for _, v := range variable.FindAllStringSubmatchIndex(string(p), -1) {
		name := string(p[v[2]:v[3]])
		value, ok := values[name]
		switch {
		case !ok && strings.HasPrefix(name, "ad_"):
			return "", auth.No(fmt.Sprintf(`the username is not of the form DOMAIN\name, which %q requires`, p))
		case !ok:
			return "", fmt.Errorf("${%s} in %q has no value in this query", name, p)
		}
		out.WriteString(string(p[at:v[0]]))
		out.WriteString(escape(name, value, string(p[:v[0]])))
		at = v[1]
	}
	out.WriteString(string(p[at:]))
	return out.String(), nil
}

// expandDN fills in a distinguished name. What stands in the value of an attribute is only ever a value:
// a user cannot call himself "x,ou=Admins". A pattern that is nothing but a variable takes what
// the user has typed, be that a name for Active Directory or all of a distinguished name.
func (p pattern) expandDN(values map[string]string) (string, error) {
	return p.expand(values, func(variable, value, before string) string {
		part := before[strings.LastIndexByte(before, ',')+1:]
		if variable == "user_dn" || !strings.Contains(part, "=") {
			return value
		}
		return ldap.EscapeDN(value)
	})
}

// expandText fills in a text.
func (p pattern) expandText(values map[string]string) (string, error) {
	return p.expand(values, func(_, value, _ string) string { return value })
}

// expandRegexp fills in a regular expression, in which values stand for themselves.
func (p pattern) expandRegexp(values map[string]string) (string, error) {
	return p.expand(values, func(_, value, _ string) string { return regexp.QuoteMeta(value) })
}

// userVariables are the variables that every question has. A name of Active Directory comes with its
// domain.
func userVariables(user string) map[string]string {
	values := map[string]string{"username": user}
	if domain, name, ok := strings.Cut(user, `\`); ok && domain != "" && name != "" && !strings.Contains(name, `\`) {
		values["ad_domain"], values["ad_user"] = domain, name
	}
	return values
}
