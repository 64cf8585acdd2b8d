// Package deploy embeds the packaging files that `warren service install` also writes.
package deploy

import _ "embed"

// Unit is the systemd unit file.
//
//go:embed systemd/warren.service
var Unit string

// Configuration is the initial configuration file.
//
//go:embed package/warren.conf
var Configuration string
