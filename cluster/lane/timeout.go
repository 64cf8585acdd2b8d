package lane

import (
	"errors"
	"net"
	"os"
	"time"

	"warren/internal/tick"
)

// timeoutReader fails when no data, not even a ping, arrives for silenceMax. Time between calls of Read does
// not count. The timeout is measured in steps, each with a new read, so that a pause of this process is not
// mistaken for silence of the peer.
//
// If this process was paused for longer than silenceMax, Read fails even if data has arrived. That data is
// stale, because the peer has abandoned the connection and reassigned its messages.
type timeoutReader struct {
	conn     net.Conn
	deadline time.Time
}

var (
	errSilent = errors.New("timed out waiting for data from the peer")
	errPaused = errors.New("this node's process was paused")
)

// peerNoticeDelay returns how much later than this node a peer may notice that their connection has ended. If
// only this node's packets are rejected, the peer notices only when its read times out. The delay matters if
// the peer is the dialer, because until then it does not redial, and assumes that its frames arrive.
func (l *lane) peerNoticeDelay(err error) time.Duration {
	if l.id > l.owner.self || errors.Is(err, errSilent) || errors.Is(err, errPaused) {
		return 0
	}
	return silenceMax
}

func (a *timeoutReader) Read(b []byte) (int, error) {
	began := time.Now()
	left := a.deadline.Sub(began)
	if left <= silenceMax/4 || left > silenceMax/2 {
		// A deadline that was extended still wakes the process at its old time, so the first one falls on a tick.
		a.setDeadline(began.Add(tick.RoundDown(silenceMax / 2)))
	}
	firstStep := a.deadline.Sub(began)
	for step := 1; ; step++ {
		n, err := a.conn.Read(b)
		if n > 0 && time.Since(began) > silenceMax {
			return 0, errPaused
		}
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if step == silenceSteps {
			return 0, errSilent
		}
		rest := silenceMax - firstStep
		a.setDeadline(time.Now().Add(rest / (silenceSteps - 1)))
	}
}

func (a *timeoutReader) setDeadline(t time.Time) {
	a.deadline = t
	a.conn.SetReadDeadline(t)
}
