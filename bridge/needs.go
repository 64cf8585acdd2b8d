package bridge

import "warren/bridge/uri"

// Needs lists everything that a link's parameter must be allowed to use.
type Needs struct {
	URIs []KeyedURI
	// Uses are the permissions needed by those connections to this cluster whose URIs have no login.
	Uses []Use
	// Unsupported is why the link cannot run, although an earlier version may have stored its parameter.
	Unsupported error
}

// KeyedURI is a URI with the parameter's key that it was given in, for error messages.
type KeyedURI struct {
	Key string
	URI uri.URI
}

// Use is one permission that a link's connection to this cluster needs. If Resource is empty, it is access to
// the vhost.
type Use struct {
	Key        string // the parameter's key, for error messages
	VHost      string
	Resource   string // queue or exchange
	Name       string // amq.default for the default exchange
	Permission string // configure, write or read
}
