// Package openapi holds the OpenAPI document of Warren's own HTTP routes.
//
// Edit openapi.json directly, then run `make docs`. Tests compare it with the routers (packages
// management and resource), with the Go types of the responses, and with a real node (package node).
package openapi

import (
	_ "embed" // for the document
	"encoding/json"
)

//go:embed openapi.json
var document string

// Document returns the document.
func Document() json.RawMessage { return json.RawMessage(document) }
