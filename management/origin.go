package management

import (
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"warren/management/api"
)

// preflightSeconds is how long a browser may keep the response to a preflight request, by default.
const preflightSeconds = 1800

// withCORS applies the policy for cross-origin requests. A browser attaches session cookies and cached
// passwords to cross-origin requests too, so such a request may change nothing unless the configuration
// allows its origin. Another port of the same host is another origin.
func withCORS(h http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if !isCrossOrigin(r) {
			h.ServeHTTP(w, r)
			return
		}
		port, origin := api.PortOf(r.Context()), r.Header.Get("Origin")
		isCORSRequest := origin != "" && isCORSPath(r.URL.Path)
		isListedOrigin := isCORSRequest && slices.Contains(port.Origins, origin)
		// Any page can send a request that needs no preflight, and the browser adds a cached password to it.
		// The wildcard therefore allows only safe or preflighted requests.
		allowed := isListedOrigin || isCORSRequest && slices.Contains(port.Origins, "*") && (hasSafeMethod(r) || needsPreflight(r))
		switch {
		case allowed:
			r = r.Clone(r.Context())
			r.Header.Del("Cookie") // sessions are only for the web UI
			w = allowOrigin(w, r, isListedOrigin, port)
		case !hasSafeMethod(r):
			writeError(w, http.StatusForbidden, "forbidden", "cross-origin request refused: the origin is not allowed by management.cors.allow_origins")
			return
		}
		h.ServeHTTP(w, r)
	})
}

// isCrossOrigin reports whether a browser sent r for a page of another origin.
func isCrossOrigin(r *http.Request) bool {
	if site := r.Header.Get("Sec-Fetch-Site"); site != "" {
		return site != "same-origin" && site != "none"
	}
	// Browsers send Sec-Fetch-Site only over HTTPS and to localhost, so fall back to comparing Origin with
	// Host. They can also differ because a proxy has rewritten Host. A request with api.PageHeader is same-origin
	// in any case, because no preflight response allows that header.
	return hasOtherOrigin(r) && r.Header.Get(api.PageHeader) == ""
}

// hasOtherOrigin reports whether r names an origin that is not its Host.
func hasOtherOrigin(r *http.Request) bool {
	origin := r.Header.Get("Origin")
	u, err := url.Parse(origin)
	return origin != "" && (err != nil || u.Host != r.Host)
}

// isCORSPath reports whether a path can be opened to other origins. All such paths accept credentials in the
// Authorization header.
func isCORSPath(path string) bool {
	return strings.HasPrefix(path, "/api/") && !strings.HasPrefix(path, sessionPath) && path != statusPath
}

func hasSafeMethod(r *http.Request) bool {
	return r.Method == http.MethodGet || r.Method == http.MethodHead || r.Method == http.MethodOptions
}

// needsPreflight reports whether a browser sends a preflight request before this unsafe request.
func needsPreflight(r *http.Request) bool {
	return r.Method != http.MethodPost || strings.HasPrefix(r.Header.Get("Content-Type"), "application/json")
}

// allowOrigin lets the origin of r read the response. With credentials, the browser may also attach a cached
// password or a certificate.
func allowOrigin(w http.ResponseWriter, r *http.Request, credentials bool, port *api.HTTPPort) http.ResponseWriter {
	header := w.Header()
	header.Set("Vary", "origin")
	header.Set("Access-Control-Allow-Origin", r.Header.Get("Origin"))
	if credentials {
		header.Set("Access-Control-Allow-Credentials", "true")
	}
	if r.Method != http.MethodOptions {
		return w
	}
	seconds := preflightSeconds
	if port.PreflightSeconds != nil {
		seconds = *port.PreflightSeconds
	}
	header.Set("Access-Control-Max-Age", strconv.Itoa(seconds))
	requested := api.ParseList(r.Header.Get("Access-Control-Request-Headers"))
	if requested = slices.DeleteFunc(requested, func(name string) bool { return name == "*" || strings.EqualFold(name, api.PageHeader) }); len(requested) > 0 {
		header.Set("Access-Control-Allow-Headers", strings.Join(requested, ","))
	}
	return &headerEditor{w, func(int) { header.Set("Access-Control-Allow-Methods", header.Get("Allow")) }}
}
