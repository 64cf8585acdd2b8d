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

	"warren/cluster/await"
	"warren/cluster/wire"
)

// A link that has lost packets for a while must be of full use soon after it is whole again. Two
// habits of Linux's TCP stand against that. What a kernel does not know or allow is left as it is.

const (
	// tcpRTOMaxMs is the option TCP_RTO_MAX_MS of Linux 6.15.
	tcpRTOMaxMs = 44
	// rtoMaxMs is the least that it takes.
	rtoMaxMs = 1000
	// pacingCheckInterval is how often a port looks at the pace of its connections.
	pacingCheckInterval = 500 * time.Millisecond
)

// limitRetransmitBackoff keeps TCP from doubling its pause each time that a packet is lost again: on all
// kernels while few packets are on their way, on newer ones beyond a second.
func limitRetransmitBackoff(fd uintptr) {
	unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, unix.TCP_THIN_LINEAR_TIMEOUTS, 1)
	unix.SetsockoptInt(int(fd), unix.IPPROTO_TCP, tcpRTOMaxMs, rtoMaxMs)
}

// watchPacing frees the connections that BBR holds back, until ctx ends.
//
// BBR takes a loss of a fifth of the packets for a policer, and keeps the rate of that time for 48
// round trips (bbr_lt_bw_sampling in tcp_bbr.c). That can be some kilobytes a second: a follower
// gets no entry for half a minute then, while its heartbeats are answered on another connection.
// Other congestion controls have no such state, but carry less than BBR while packets are lost.
func (p *Port) watchPacing(ctx context.Context) {
	system := ""
	withSocket(p.listener, func(fd int) { system = bbrName(fd) })
	for system != "" && await.For(ctx, pacingCheckInterval) {
		p.mu.Lock()
		conns := slices.Collect(maps.Keys(p.conns))
		p.mu.Unlock()
		for _, c := range conns {
			if restartBBR(c) {
				p.log.Debug("congestion control begins anew", "peer", c.RemoteAddr())
			}
		}
	}
}

// restartBBR has BBR measure a link anew if bytes wait for a pace that is slower than any link
// that nodes work with. It reports whether it did.
func restartBBR(c net.Conn) (restarted bool) {
	withSocket(c, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err != nil || info.Pacing_rate >= wire.BytesPerSecondMin || info.Notsent_bytes == 0 && info.Lost == 0 {
			return
		}
		// Only a change clears its state (tcp_reinit_congestion_control in tcp_cong.c). Reno and
		// the system's own choice are allowed to everybody.
		if name := bbrName(fd); name != "" && unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, "reno") == nil {
			restarted = unix.SetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION, name) == nil
		}
	})
	return restarted
}

// bbrName is the name of a socket's congestion control if that is a BBR, and empty otherwise.
func bbrName(fd int) string {
	if name, _ := unix.GetsockoptString(fd, unix.IPPROTO_TCP, unix.TCP_CONGESTION); strings.HasPrefix(name, "bbr") {
		return name
	}
	return ""
}

// withSocket calls f with the socket of a connection or a listener, if there is one and it is open.
func withSocket(conn any, f func(fd int)) {
	if s, ok := conn.(syscall.Conn); ok {
		if raw, err := s.SyscallConn(); err == nil {
			raw.Control(func(fd uintptr) { f(int(fd)) })
		}
	}
}
