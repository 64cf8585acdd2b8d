package socket

import (
	"net"
	"time"

	"golang.org/x/sys/unix"
)

func hasHungUp(t *net.TCPConn) (hungUp bool) {
	withDescriptor(t, func(fd int) {
		ready, _ := unix.Poll([]unix.PollFd{{Fd: int32(fd), Events: unix.POLLRDHUP}}, 0) // it also reports a reset or a timeout
		hungUp = ready > 0
	})
	return hungUp
}

func mayHideHangUp(t *net.TCPConn) bool {
	const overheadFactorMax = 16 // small packets take far more of the buffer than their data
	const alwaysBytes = 16 << 10
	return ReceiveQueueBytes(t) >= min(ReceiveBufferBytes(t)/overheadFactorMax, alwaysBytes)
}

func unansweredFor(t *net.TCPConn) (silence time.Duration) {
	const retransmitsMin = 5 // a single lost packet on an idle connection must not count
	withDescriptor(t, func(fd int) {
		info, err := unix.GetsockoptTCPInfo(fd, unix.IPPROTO_TCP, unix.TCP_INFO)
		if err == nil && info.Retransmits >= retransmitsMin {
			silence = time.Duration(info.Last_ack_recv) * time.Millisecond
		}
	})
	return silence
}
