//go:build !linux

package port

import "context"

// resendSoon is known on Linux only.
func resendSoon(uintptr) {}

// watchPace is needed on Linux only.
func (p *Port) watchPace(context.Context) {}
