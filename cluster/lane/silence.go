package lane

import (
	"errors"
	"net"
	"os"
	"time"
)

// timeoutReader ends a connection on which nothing, not even a ping, came for
// silenceMax. Time that the reader's owner spends elsewhere does not count. It is
// measured in steps, and at each this node looks once more for what has come: one
// that was not running for a while itself does not blame the peer.
//
// If that was for longer than silenceMax, the peer has given the connection up, and
// what it had sent is out of date: it has handed the messages to others since.
type timeoutReader struct {
	conn          net.Conn
	silenceMax    func() time.Duration
	deadlineSetAt time.Time
}

var (
	errSilent = errors.New("timed out waiting for data from the peer")
	errPaused = errors.New("this node's process was paused")
)

// peerNoticeDelay is how much later than this node a peer may notice that their connection has ended. If
// only what this node sends is refused, the peer finds that nothing comes any more. It matters if the
// peer is the one that dials: until then it does not, and believes that what it sends arrives.
func (l *lane) peerNoticeDelay(err error) time.Duration {
	if l.id > l.owner.self || errors.Is(err, errSilent) || errors.Is(err, errPaused) {
		return 0
	}
	return time.Duration(l.silenceMax.Load())
}

// Read implements io.Reader.
func (a *timeoutReader) Read(b []byte) (int, error) {
	limit, began := a.silenceMax(), time.Now()
	for steps := 0; ; {
		step := a.silenceMax() / silenceSteps
		if now := time.Now(); steps > 0 || now.Sub(a.deadlineSetAt) > step/4 {
			a.deadlineSetAt = now
			a.conn.SetReadDeadline(now.Add(step))
		}
		n, err := a.conn.Read(b)
		if n > 0 && time.Since(began) > limit {
			return 0, errPaused
		}
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if steps++; steps == silenceSteps {
			return 0, errSilent
		}
	}
}
