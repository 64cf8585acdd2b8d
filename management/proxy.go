package management

import (
	"context"
	"net/http"
	"slices"
	"strings"

	"warren/management/api"
)

// publicPortKey marks the context of a request to the port that a proxy publishes.
type publicPortKey struct{}

// RunPublic is like Run, for a port that a proxy publishes. The port serves no metrics, so the proxy cannot
// expose them under any path. No client of the port counts as local.
func (s *Server) RunPublic(ctx context.Context, ln Port) error {
	return serve(ctx, ln, markPublic(s.handler), writeTimeout, s.log)
}

func markPublic(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		h.ServeHTTP(w, r.WithContext(context.WithValue(r.Context(), publicPortKey{}, true)))
	})
}

func isPublic(r *http.Request) bool { return r.Context().Value(publicPortKey{}) != nil }

// isForwarded reports whether a request came through a proxy: it has a forwarding header, or the configured
// path prefix.
func isForwarded(r *http.Request) bool {
	return r.Context().Value(belowPrefixKey{}) != nil || hasForwardingHeader(r)
}

func hasForwardingHeader(r *http.Request) bool {
	return slices.ContainsFunc([]string{"Forwarded", "X-Forwarded-For", "X-Real-Ip"}, func(name string) bool { return r.Header.Get(name) != "" })
}

// warnIfProxiedLoopbackUser logs, once, that a proxy on this machine has made a remote client look local.
func (s *Server) warnIfProxiedLoopbackUser(r *http.Request, user string) {
	if (hasForwardingHeader(r) || hasOtherOrigin(r) && !isCrossOrigin(r)) && slices.Contains(s.source.Logins.LoopbackUsers(), user) {
		s.proxyWarningOnce.Do(func() {
			s.log.Warn("a user in loopback_users logged in through a proxy on this host, so any client of the proxy can do the same; point the proxy at management.public.listen", "user", user)
		})
	}
}

// usesHTTPS reports whether the browser uses TLS, to this node or to a proxy. The web UI reports its scheme
// itself, since a proxy may add no header. The result only makes the client's own cookies Secure, so the
// headers need not be trusted.
func usesHTTPS(r *http.Request) bool {
	firstHop := func(name string) string {
		first, _, _ := strings.Cut(r.Header.Get(name), ",")
		return strings.ToLower(strings.TrimSpace(first))
	}
	return r.TLS != nil || firstHop(api.PageHeader) == "https:" || strings.HasPrefix(firstHop("Origin"), "https://") ||
		firstHop("X-Forwarded-Proto") == "https" || strings.Contains(strings.ReplaceAll(firstHop("Forwarded"), `"`, ""), "proto=https")
}
