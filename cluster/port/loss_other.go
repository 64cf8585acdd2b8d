//go:build !linux

package port

import "context"

// limitRetransmitBackoff is known on Linux only.
func limitRetransmitBackoff(uintptr) {}

// watchPacing is needed on Linux only.
func (p *Port) watchPacing(context.Context) {}
