package oauth

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// claims are what a token says.
type claims map[string]any

// scopesMax is how many scopes a token may have for one resource server, as in RabbitMQ.
const scopesMax = 2048

// umaScopesPath is where tokens of User-Managed Access have their scopes: Keycloak's, for one.
const umaScopesPath = "authorization.permissions.scopes"

// scopes are those for a resource server, without its prefix.
func (c claims) scopes(s *Server) ([]string, error) {
	all := stringList(c["scope"])
	for _, path := range append(strings.Fields(s.AdditionalScopes), umaScopesPath) {
		all = append(all, s.findScopes(map[string]any(c), path)...)
	}
	for _, alias := range all {
		all = append(all, s.Aliases[alias]...)
	}
	own := c.detailedScopes(s)
	for _, text := range all {
		if text, ok := strings.CutPrefix(text, s.prefix()); ok {
			own = append(own, text)
		}
	}
	slices.Sort(own)
	own = slices.Compact(own)
	if len(own) > scopesMax {
		return nil, fmt.Errorf("the token has %d scopes that begin with %q, the limit is %d", len(own), s.prefix(), scopesMax)
	}
	return own, nil
}

// findScopes reads scopes off a claim, or off what a path with dots leads to. Lists on the way stand
// for each of their elements. At its end may be one text with spaces between the scopes, a list of
// them, or either for each resource server by its name.
func (s *Server) findScopes(in any, path string) (all []string) {
	switch in := in.(type) {
	case []any:
		for _, v := range in {
			all = append(all, s.findScopes(v, path)...)
		}
	case map[string]any:
		if v, ok := in[path]; ok { // the name of a claim may have dots of its own
			if byServer, ok := v.(map[string]any); ok {
				for _, text := range stringList(byServer[s.ID]) {
					all = append(all, s.prefix()+text)
				}
				return all
			}
			return stringList(v)
		}
		if first, rest, ok := strings.Cut(path, "."); ok {
			return s.findScopes(in[first], rest)
		}
	}
	return all
}

// stringList are the texts of a claim that is a list, or one text with spaces between them.
func stringList(v any) (all []string) {
	switch v := v.(type) {
	case string:
		return strings.Fields(v)
	case []any:
		for _, e := range v {
			if text, ok := e.(string); ok {
				all = append(all, text)
			}
		}
	}
	return all
}

// username is who the token is for, by the first of some claims that it has.
func (c claims) username(names []string) string {
	for _, name := range append(slices.Clone(names), "sub", "client_id") {
		if text, ok := c[name].(string); ok && text != "" {
			return text
		}
	}
	return "unknown"
}

// time is a claim that says when. Without the claim it is zero.
func (c claims) time(name string) (time.Time, error) {
	v, ok := c[name]
	if !ok {
		return time.Time{}, nil
	}
	n, _ := v.(json.Number)
	seconds, err := n.Float64()
	if err != nil || math.Abs(seconds) > 1<<40 {
		return time.Time{}, fmt.Errorf("the token's %s claim is not a timestamp", name)
	}
	return time.Unix(int64(seconds), 0), nil
}
