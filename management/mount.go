package management

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"regexp"
	"strings"

	"warren/management/api"
	"warren/management/page"
)

// If a proxy strips a prefix, the browser and the node see different paths, so the node never sends an
// absolute path. With each request the web UI sends its base path and the request's path relative to that
// base, separated by a space. The value is in the header pathHeader or, for a hyperlink, in the query
// parameter pathParameter.
const (
	pathHeader    = "Warren-Path"
	pathParameter = "warren-path"
)

// withMountPaths serves h at the root, and also at the paths configured for the port.
func withMountPaths(h http.Handler, o *api.HTTPPort) http.Handler {
	prefix, metrics := escapePath(o.PathPrefix), escapePath(o.MetricsPath)
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		r = r.WithContext(api.WithPort(r.Context(), o))
		path := r.URL.EscapedPath()
		if strings.HasPrefix(path, "//") && isServedBelowPrefix(path[1:]) { // a proxy has replaced /prefix by /
			path = path[1:]
		}
		if rest, ok := strings.CutPrefix(path, prefix); ok && prefix != "" && isServedBelowPrefix(rest) {
			if path = cmp.Or(rest, "/"); rest == "" && acceptsHTML(r) { // the web UI's relative links need the trailing slash
				location := url.URL{Path: "./" + o.PathPrefix[strings.LastIndex(o.PathPrefix, "/")+1:] + "/", RawQuery: r.URL.RawQuery}
				w.Header().Set("Location", location.String())
				w.WriteHeader(http.StatusFound)
				return
			}
		} else if rest, ok := strings.CutPrefix(path, metrics); ok && metrics != "" && isMetricsSubpath(rest) {
			path = "/metrics" + rest
		}
		if path != r.URL.EscapedPath() {
			r = withPath(r.WithContext(context.WithValue(r.Context(), belowPrefixKey{}, true)), path)
		}
		h.ServeHTTP(withRelativeLocation(w, path), withBrowserPath(r))
	})
}

// belowPrefixKey marks the context of a request whose path had a prefix.
type belowPrefixKey struct{}

func escapePath(path string) string { return (&url.URL{Path: path}).EscapedPath() }

// isServedBelowPrefix reports whether a path is also served below the path prefix. The metrics are excluded, because
// a proxy that publishes the prefix would expose them without a login.
func isServedBelowPrefix(path string) bool {
	switch path {
	case "", "/", "/healthz", "/readyz", signInCallbackPath:
		return true
	}
	return strings.HasPrefix(path, "/api/") || strings.HasPrefix(path, page.Prefix)
}

func isMetricsSubpath(path string) bool {
	return path == "" || path == "/per-object" || path == "/detailed" || path == "/memory-breakdown"
}

func acceptsHTML(r *http.Request) bool { return strings.Contains(r.Header.Get("Accept"), "text/html") }

// withPath returns a copy of r with another escaped path.
func withPath(r *http.Request, escaped string) *http.Request {
	u := *r.URL
	u.Path, _ = url.PathUnescape(escaped) // a suffix of a valid path
	u.RawPath = escaped
	r = r.WithContext(r.Context())
	r.URL = &u
	return r
}

// withRelativeLocation makes an absolute path in the header Location relative to path.
func withRelativeLocation(w http.ResponseWriter, path string) http.ResponseWriter {
	return &headerEditor{w, func(int) {
		if target, ok := strings.CutPrefix(w.Header().Get("Location"), "/"); ok {
			w.Header().Set("Location", "./"+strings.Repeat("../", max(0, strings.Count(path, "/")-1))+target)
		}
	}}
}

var repeatedSlashes = regexp.MustCompile(`//+`)

// withBrowserPath records the web UI's base path, and restores the escaped slashes that a proxy has decoded,
// as nginx does when it strips a prefix. The result differs only in slashes from the path that the proxy has
// allowed.
func withBrowserPath(r *http.Request) *http.Request {
	base, relativePath, ok := strings.Cut(cmp.Or(r.Header.Get(pathHeader), r.URL.Query().Get(pathParameter)), " ")
	decoded, err := url.PathUnescape(relativePath)
	if decoded = "/" + decoded; !ok || err != nil || decoded != r.URL.Path && repeatedSlashes.ReplaceAllString(decoded, "/") != r.URL.Path {
		return r
	}
	return withPath(withBase(r, base), "/"+relativePath)
}

// baseKey is the context key for the web UI's base path.
type baseKey struct{}

func withBase(r *http.Request, path string) *http.Request {
	return r.WithContext(context.WithValue(r.Context(), baseKey{}, path))
}

// basePath returns the web UI's path as reported by the client. It only scopes the client's own cookies, so
// it need not be trusted.
func basePath(r *http.Request) string {
	if path, _ := r.Context().Value(baseKey{}).(string); strings.HasPrefix(path, "/") && !strings.Contains(path, ";") {
		return path
	}
	return "/"
}
