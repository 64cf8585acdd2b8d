package socket

import (
	"encoding/binary"
	"net"
	"net/netip"
	"os"
	"syscall"

	"golang.org/x/sys/unix"
)

// The structures of sock_diag(7). Ports and addresses are in network byte order.
type (
	diagSocketID struct {
		SourcePort, DestinationPort [2]byte
		Source, Destination         [16]byte
		Interface                   uint32
		Cookie                      [2]uint32
	}
	diagRequest struct {
		Header                          unix.NlMsghdr
		Family, Protocol, Extensions, _ uint8
		States                          uint32
		ID                              diagSocketID
	}
	diagSocket struct {
		Family, State, Timer, Retransmits          uint8
		ID                                         diagSocketID
		Expires, ReadQueue, WriteQueue, UID, Inode uint32
	}
)

// connectedStates selects the sockets that have two ports. The kernel would list those of some other states, such as
// the ones that are only bound, regardless of the ports in a request.
const connectedStates = 1<<unix.BPF_TCP_ESTABLISHED | 1<<unix.BPF_TCP_SYN_SENT | 1<<unix.BPF_TCP_FIN_WAIT1 |
	1<<unix.BPF_TCP_FIN_WAIT2 | 1<<unix.BPF_TCP_TIME_WAIT | 1<<unix.BPF_TCP_CLOSE_WAIT | 1<<unix.BPF_TCP_LAST_ACK |
	1<<unix.BPF_TCP_CLOSING

// PeerIsOtherAccount reports whether the other end of an accepted TCP connection is a socket of this machine that
// belongs neither to this process's account nor to root. It is false if the kernel does not tell.
func PeerIsOtherAccount(local, remote net.Addr) bool {
	destination, source := addrPortOf(local), addrPortOf(remote)
	for _, family := range [...]uint8{unix.AF_INET, unix.AF_INET6} { // an IPv6 socket can connect to an IPv4 address
		for _, s := range listSockets(family, source.Port(), destination.Port()) {
			if s.sourceAddr() != source.Addr() {
				continue
			}

			isClosed := s.Inode == 0 // the kernel then reports root, whoever has sent the data
			return isClosed || s.UID != 0 && int(s.UID) != os.Geteuid()
		}
	}
	return false
}

func addrPortOf(a net.Addr) netip.AddrPort {
	addrPort, _ := netip.ParseAddrPort(a.String())
	return netip.AddrPortFrom(addrPort.Addr().Unmap().WithZone(""), addrPort.Port())
}

func (s *diagSocket) sourceAddr() netip.Addr {
	if s.Family == unix.AF_INET {
		return netip.AddrFrom4([4]byte(s.ID.Source[:]))
	}
	return netip.AddrFrom16(s.ID.Source).Unmap()
}

// listSockets returns the TCP sockets of this network namespace that connect two ports. An exact lookup would miss a
// socket that is bound to a device.
func listSockets(family uint8, sourcePort, destinationPort uint16) (sockets []diagSocket) {
	fd, err := unix.Socket(unix.AF_NETLINK, unix.SOCK_DGRAM|unix.SOCK_CLOEXEC, unix.NETLINK_SOCK_DIAG)
	if err != nil {
		return nil
	}
	defer unix.Close(fd)

	request := diagRequest{Family: family, Protocol: unix.IPPROTO_TCP, States: connectedStates}
	request.Header = unix.NlMsghdr{Len: uint32(binary.Size(request)), Type: unix.SOCK_DIAG_BY_FAMILY, Flags: unix.NLM_F_REQUEST | unix.NLM_F_DUMP}
	binary.BigEndian.PutUint16(request.ID.SourcePort[:], sourcePort)
	binary.BigEndian.PutUint16(request.ID.DestinationPort[:], destinationPort)
	encoded, _ := binary.Append(nil, binary.NativeEndian, request) // the size is fixed
	if _, err := unix.Write(fd, encoded); err != nil {
		return nil
	}

	for response := make([]byte, 1<<15); ; {
		n, err := unix.Read(fd, response)
		if err != nil {
			return sockets
		}

		messages, _ := syscall.ParseNetlinkMessage(response[:n]) // the kernel has encoded them
		for _, m := range messages {
			if m.Header.Type != unix.SOCK_DIAG_BY_FAMILY { // the end, or an error
				return sockets
			}

			var s diagSocket
			if _, err := binary.Decode(m.Data, binary.NativeEndian, &s); err == nil {
				sockets = append(sockets, s)
			}
		}
	}
}
