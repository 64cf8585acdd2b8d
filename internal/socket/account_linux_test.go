package socket

import (
	"net"
	"os"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"
)

const otherAccount = 60000

// dialAs returns both ends of a connection whose dialing socket belongs to an account.
func dialAs(t *testing.T, uid int, address string) (dialed, accepted net.Conn) {
	if uid != os.Geteuid() && os.Geteuid() != 0 {
		t.Skip("needs root")
	}
	ln, err := net.Listen("tcp", address)
	if err != nil {
		t.Skip(err)
	}
	defer ln.Close()

	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	unix.Setfsuid(uid) // of this thread alone; a new socket belongs to it
	dialed, err = net.Dial("tcp", ln.Addr().String())
	unix.Setfsuid(os.Geteuid())
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { dialed.Close() })

	accepted, err = ln.Accept()
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { accepted.Close() })
	return dialed, accepted
}

func TestPeerIsOtherAccount(t *testing.T) {
	for _, address := range []string{"127.0.0.1:0", "[::1]:0"} {
		for name, c := range map[string]struct {
			uid          int
			closes, want bool
		}{
			"own":    {uid: os.Geteuid()},
			"other":  {uid: otherAccount, want: true},
			"closed": {uid: os.Geteuid(), closes: true, want: true},
		} {
			t.Run(address+"/"+name, func(t *testing.T) {
				dialed, accepted := dialAs(t, c.uid, address)
				if c.closes {
					dialed.Close()
				}

				if got := PeerIsOtherAccount(accepted.LocalAddr(), accepted.RemoteAddr()); got != c.want {
					t.Errorf("PeerIsOtherAccount = %t", got)
				}
			})
		}
	}
}

// Since Linux 6.8, a dump can include the sockets that are only bound, whatever their port.
func TestPeerIsNotMistakenForABoundSocket(t *testing.T) {
	bound, err := unix.Socket(unix.AF_INET, unix.SOCK_STREAM|unix.SOCK_CLOEXEC, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer unix.Close(bound)
	if err := unix.Bind(bound, &unix.SockaddrInet4{Addr: [4]byte{127, 0, 0, 1}}); err != nil {
		t.Fatal(err)
	}

	_, accepted := dialAs(t, otherAccount, "127.0.0.1:0")
	if !PeerIsOtherAccount(accepted.LocalAddr(), accepted.RemoteAddr()) {
		t.Error("another account's connection is taken for one of this account")
	}
}
