package oauth

import (
	"encoding/json"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"
)

// claims is the decoded payload of a token.
type claims map[string]any

// scopesMax is how many scopes a token may have for one resource server, as in RabbitMQ.
const scopesMax = 2048

// umaScopesPath is the location of the scopes in User-Managed Access tokens, such as Keycloak's.
const umaScopesPath = "authorization.permissions.scopes"

// scopes returns the scopes for a resource server, without its prefix.
func (c claims) scopes(s *Server) ([]string, error) {
	rawScopes := stringList(c["scope"])
	for _, path := range append(strings.Fields(s.AdditionalScopes), umaScopesPath) {
		rawScopes = append(rawScopes, s.findScopes(map[string]any(c), path)...)
	}
	for _, alias := range rawScopes {
		rawScopes = append(rawScopes, s.Aliases[alias]...)
	}
	serverScopes := c.authorizationDetailScopes(s)
	for _, text := range rawScopes {
		if text, ok := strings.CutPrefix(text, s.prefix()); ok {
			serverScopes = append(serverScopes, text)
		}
	}
	slices.Sort(serverScopes)
	serverScopes = slices.Compact(serverScopes)
	if len(serverScopes) > scopesMax {
		return nil, fmt.Errorf("the token has %d scopes that begin with %q, the limit is %d", len(serverScopes), s.prefix(), scopesMax)
	}
	return serverScopes, nil
}

// findScopes returns the scopes in a claim, or at a dotted path. A list on the path is searched element by
// element. The final value may be a space-separated string, a list of strings, or a map from resource server
// IDs to either.
func (s *Server) findScopes(claim any, path string) (scopes []string) {
	switch in := claim.(type) {
	case []any:
		for _, v := range in {
			scopes = append(scopes, s.findScopes(v, path)...)
		}
	case map[string]any:
		if v, ok := in[path]; ok { // a claim's name may itself contain dots
			if byServer, ok := v.(map[string]any); ok {
				for _, text := range stringList(byServer[s.ID]) {
					scopes = append(scopes, s.prefix()+text)
				}
				return scopes
			}
			return stringList(v)
		}
		if first, rest, ok := strings.Cut(path, "."); ok {
			return s.findScopes(in[first], rest)
		}
	}
	return scopes
}

// stringList returns the strings of a claim that is a list or a space-separated string.
func stringList(v any) (list []string) {
	switch v := v.(type) {
	case string:
		return strings.Fields(v)
	case []any:
		for _, e := range v {
			if text, ok := e.(string); ok {
				list = append(list, text)
			}
		}
	}
	return list
}

// username returns the first non-empty claim among names, "sub" and "client_id".
func (c claims) username(names []string) string {
	for _, name := range append(slices.Clone(names), "sub", "client_id") {
		if text, ok := c[name].(string); ok && text != "" {
			return text
		}
	}
	return "unknown"
}

// timestamp returns a timestamp claim, or the zero time if it is absent.
func (c claims) timestamp(name string) (time.Time, error) {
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
