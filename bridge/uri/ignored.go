package uri

import (
	"regexp"
	"slices"
	"strings"
)

// People copy URIs from their applications, with the parameters of those clients. Clients spell the same setting in many
// ways, so the patterns below match the subject of a key, in lower case and without separators. A key that matches
// neither is refused, because it may be a restriction or a misspelling of one.
var (
	// tuningPattern matches timing, buffering and labels.
	tuningPattern = regexp.MustCompile(`timeout|heartbeat|keepalive|interval|delay|backoff|retry|retries|attempts|reconnect|recover|failover|failfast|` +
		`prefetch|qos|buffer|pool|cache|framemax|maxframe|channelmax|maxchannel|transferlimitmargin|confirm|lazy|persist|insist|autosetup|` +
		`tcpoptions|locale|clientproperties|clientid|^(connection|client|app|application)?name$|^(product|platform|information)$`)
	// securityPattern matches whom a connection trusts, and how it logs in.
	securityPattern = regexp.MustCompile(`ssl|tls|cert|verif|cipher|crl|ocsp|trust|key|auth|sasl|pass|secret|token|proxy`)
	// namePattern excludes the rest of a password that has an unescaped question mark.
	namePattern = regexp.MustCompile(`^[a-z0-9]{1,64}$`)

	separators = strings.NewReplacer("_", "", "-", "", ".", "")
)

// isForOtherClients reports whether a query parameter that links do not use is known to restrict nothing.
func isForOtherClients(key string) bool {
	name := strings.ToLower(separators.Replace(key))
	return namePattern.MatchString(name) && tuningPattern.MatchString(name) && !securityPattern.MatchString(name)
}

// IgnoredKeys returns the query parameters that have no effect, because they are meant for other clients.
func (u URI) IgnoredKeys() (keys []string) {
	for _, key := range u.Options().keys {
		isForOtherProtocol := !u.amqp10 && slices.Contains(amqp10OnlyKeys, key)
		if isForOtherProtocol || setterOf(key) == nil {
			keys = append(keys, key)
		}
	}
	return keys
}
