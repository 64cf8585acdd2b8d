// Package clienttest helps tests to fake a node for package client.
package clienttest

import (
	"net/http"

	"warren/management/api"
)

// WithIdentity makes a fake node reject the empty command, by which a client recognises the node of a control file.
func WithIdentity(serve http.HandlerFunc) http.HandlerFunc {
	return func(w http.ResponseWriter, r *http.Request) {
		if r.URL.Path == api.ControlPath && r.ContentLength == int64(len("{}")) {
			http.Error(w, `{"exit":64,"reason":"Command '' not found."}`, http.StatusNotFound)
			return
		}
		serve(w, r)
	}
}
