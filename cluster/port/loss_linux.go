package port

import (
	"context"
	"maps"
	"net"
	"slices"
	"strings"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"warren/cluster/wire"
	"warren/internal/tick"
)

// A connection must regain its throughput soon after a period of packet loss. This file works around two
// behaviours of Linux TCP that prevent that. Options that the kernel rejects are skipped.

const (
	// tcpRTOMaxMs is the option TCP_RTO_MAX_MS of Linux 6.15.
	tcpRTOMaxMs = 44
	// rtoMaxMs is the lowest value that the option accepts.
	rtoMaxMs = 1000
	// pacingCheckInterval is how often the pacing rates of the connections are checked.
	pacingCheckInterval = 500 * time.Millisecond
)

// limitRetransmitBackoff stops TCP from doubling its retransmission timeout after each loss: on all kernels
// while few packets are in flight, and on newer ones beyond one second.
func limitRetransmitBackoff(fd uintptr) {
	unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
	unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, tcpRTOMaxMs, rtoMaxMs)
}

// watchPacing restarts BBR on throttled connections until ctx is done.
//
// BBR mistakes 20% packet loss for a traffic policer, and keeps the rate of the lossy period for 48 round
// trips (bbr_lt_bw_sampling in tcp_bbr.c). That rate can be a few kilobytes per second, so a follower
// receives no entry for half a minute, while its heartbeats succeed on another connection. Other congestion
// controls do not have this problem, but have less throughput than BBR under loss.
func (p *Port) watchPacing(ctx context.Context) {
	defaultBBR := ""
	withSocket(p.listener, func(fd int) { defaultBBR = bbrName(fd) })
	for defaultBBR != "" && tick.Wait(ctx, pacingCheckInterval) {
		p.mu.Lock()
		conns := slices.Collect(maps.Keys(p.conns))
		p.mu.Unlock()
		for _, c := range conns {
			if restartBBR(c) {
				p.log.Debug("restarting congestion control", "peer", c.RemoteAddr())
			}
		}
	}
}

// restartBBR resets BBR's estimate if data is pending and the pacing rate is below wire.BytesPerSecondMin. It
// reports whether it did.
func restartBBR(c net.Conn) (restarted bool) {
	withSocket(c, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil || info.Pacing_rate >= wire.BytesPerSecondMin || info.Notsent_bytes == 0 && info.Lost == 0 {
			return
		}
		// Only a change of algorithm clears its state (tcp_reinit_congestion_control in tcp_cong.c). Reno and
		// the system default need no privileges.
		if name := bbrName(fd); name != "" && unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") == nil {
			restarted = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, name) == nil
		}
	})
	return restarted
}

// bbrName returns the name of a socket's congestion control if it is a BBR variant, and "" otherwise.
func bbrName(fd int) string {
	if name, _ := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION); strings.HasPrefix(name, "bbr") {
		return name
	}
	return ""
}

// withSocket calls f with the file descriptor of a connection or listener, if it has one and is open.
func withSocket(conn any, f func(fd int)) {
	if s, ok := conn.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}
