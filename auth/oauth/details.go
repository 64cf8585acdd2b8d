package oauth

import (
	"cmp"
	"slices"
	"strings"
)

// authorizationDetailScopes translates the entries of a rich authorization request (RFC 9396) that are for a
// resource server into scopes without their prefix.
func (c claims) authorizationDetailScopes(s *Server) (scopes []string) {
	details, _ := c["authorization_details"].([]any)
	for _, d := range details {
		detail, _ := d.(map[string]any)
		if kind, _ := detail["type"].(string); kind == "" || kind != s.Type {
			continue
		}
		actions := stringOrList(detail["actions"])
		for _, location := range stringOrList(detail["locations"]) {
			resource, ok := parseLocation(location, s.ID, s.syntax())
			if !ok {
				continue
			}
			for _, action := range []string{"configure", "write", "read"} {
				if slices.Contains(actions, action) {
					scopes = append(scopes, action+":"+resource)
				}
			}
			for _, tag := range []string{"administrator", "monitoring", "policymaker", "management"} {
				if slices.Contains(actions, tag) {
					scopes = append(scopes, tagPrefix+tag)
				}
			}
		}
	}
	return scopes
}

// stringOrList returns the strings of a list, or a single string without splitting it.
func stringOrList(v any) []string {
	if text, ok := v.(string); ok {
		return []string{text}
	}
	return stringList(v)
}

// parseLocation converts a location such as cluster:a/vhost:b/queue:c to VHOST/NAME/KEY. It returns false if
// the location does not match the cluster. It also returns false for a malformed attribute: a missing
// attribute means *, so skipping the attribute would grant more access. Only leading segments without a colon
// are skipped, as in vrn/cluster:a.
func parseLocation(location, cluster string, s syntax) (resource string, ok bool) {
	attributes := map[string]string{}
	for part := range strings.SplitSeq(strings.TrimSuffix(location, "/"), "/") {
		name, value, hasColon := strings.Cut(part, ":")
		if !hasColon && len(attributes) == 0 {
			continue
		}
		if value == "" || attributes[name] != "" || !slices.Contains([]string{"cluster", "vhost", "queue", "exchange", "routing-key"}, name) {
			return "", false
		}
		attributes[name] = value
	}
	queue, exchange := attributes["queue"], attributes["exchange"]
	if queue != "" && exchange != "" && queue != exchange || !s.matches(attributes["cluster"], cluster, "") {
		return "", false
	}

	all := s.anything()
	return cmp.Or(attributes["vhost"], all) + "/" + cmp.Or(queue, exchange, all) + "/" + cmp.Or(attributes["routing-key"], all), true
}
