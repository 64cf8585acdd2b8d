package ldap

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"

	"github.com/go-ldap/ldap/v3"
)

// rangesMax bounds the requests for one attribute.
const rangesMax = 1000

// rangePattern matches the description of a part of an attribute's values. Its groups are the name and the last index,
// which is * in the last part.
var rangePattern = regexp.MustCompile(`^(?i)(.+);range=\d+-(\d{1,9}|\*)$`)

// readAttribute returns all values of an entry's attribute. Active Directory sends a long list in parts, as in
// "member;range=0-1499". A list that ends early is an error, because a negated query would grant access by it.
func (env *queryEnv) readAttribute(dn, name string) (values []string, _ error) {
	description := name
	for range rangesMax {
		entries, err := env.search(dn, ldap.ScopeBaseObject, matchAllFilter, description)
		if err != nil {
			return nil, err
		}

		part, last := valuesIn(entries, name)
		values = append(values, part...)
		if last == "*" || last == "" && description == name {
			return values, nil
		}

		lastIndex, err := strconv.Atoi(last)
		if err != nil {
			break
		}
		description = fmt.Sprintf("%s;range=%d-*", name, lastIndex+1)
	}
	return nil, fmt.Errorf("the directory has sent only %d of the values of %s in %q", len(values), name, dn)
}

// valuesIn returns the values of an attribute, and the last index of their range if they have one.
func valuesIn(entries []*ldap.Entry, name string) (values []string, last string) {
	for _, entry := range entries {
		for _, attribute := range entry.Attributes {
			if strings.EqualFold(attribute.Name, name) {
				values = append(values, attribute.Values...)
			} else if m := rangePattern.FindStringSubmatch(attribute.Name); m != nil && strings.EqualFold(m[1], name) {
				values, last = append(values, attribute.Values...), m[2]
			}
		}
	}
	return values, last
}
