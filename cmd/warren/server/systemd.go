package server

import (
	"context"
	"log/slog"
	"sync/atomic"
	"time"

	"github.com/coreos/go-systemd/v22/daemon"
)

// systemdNotifier hears that the node serves clients, that it reads its configuration again, that it
// stops, and in between that its process still gets to run. What else can hang ends the process
// by itself: see exitDiskHung in node. Under anything but systemd all this does nothing.
type systemdNotifier struct {
	log    *slog.Logger
	served atomic.Bool // and may call itself ready
}

// newSystemdNotifier begins with that. The end of ctx is when the node stops.
func newSystemdNotifier(ctx context.Context, log *slog.Logger) *systemdNotifier {
	s := &systemdNotifier{log: log}
	context.AfterFunc(ctx, func() { s.notify(daemon.SdNotifyStopping) })
	return s
}

func (s *systemdNotifier) notify(state string) {
	if _, err := daemon.SdNotify(false, state); err != nil {
		s.log.Warn("cannot notify systemd", "state", state, "err", err)
	}
}

func (s *systemdNotifier) ready() {
	s.notify(daemon.SdNotifyReady)
	s.served.Store(true)
	timeout, err := daemon.SdWatchdogEnabled(false)
	if err != nil || timeout == 0 {
		return
	}
	go func() { // ends with the process: it has to go on while the node stops
		for range time.Tick(timeout / 3) {
			s.notify(daemon.SdNotifyWatchdog)
		}
	}()
}

// reloading is around a reload.
func (s *systemdNotifier) reloading(reload func()) {
	if !s.served.Load() { // it is starting, and would be ready too early
		reload()
		return
	}
	s.notify(daemon.SdNotifyReloading + "\n" + daemon.SdNotifyMonotonicUsec())
	reload()
	s.notify(daemon.SdNotifyReady)
}
