//go:build !linux

package port

import "context"

// limitRetransmitBackoff is implemented only on Linux.
func limitRetransmitBackoff(uintptr) {}

// watchPacing is needed only on Linux.
func (p *Port) watchPacing(context.Context) {}
