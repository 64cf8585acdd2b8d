// Package page serves the web UI: embedded static files, which use the HTTP API like any other client. It
// sets the caching, compression and security headers, and does not authenticate requests.
package page
