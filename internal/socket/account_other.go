//go:build !linux

package socket

import "net"

// PeerIsOtherAccount reports false, because this system does not tell who owns a socket.
func PeerIsOtherAccount(local, remote net.Addr) bool { return false }
