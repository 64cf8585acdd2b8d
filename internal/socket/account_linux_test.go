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
