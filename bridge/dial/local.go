package dial

import (
	"cmp"
	"errors"
	"net"
	"sync/atomic"
	"time"

	"warren/bridge/uri"
	"warren/mq"
)

// UnrestrictedUser is the name under which a link without a user is listed and audited.
const UnrestrictedUser = "(link)"

// checkLocalUser refuses a URI that names a user without a password, unless the link may act as that user.
func checkLocalUser(u uri.URI, linkUser string) error {
	if named := u.Options().User; named != "" && !u.HasLogin() && linkUser != "" && named != linkUser {
		return errors.New("only an administrator's link may name another user without a password: add the password to the URI, or remove the user")
	}
	return nil
}

// dialLocal opens an in-memory connection to this node.
func (d *Dialer) dialLocal(u uri.URI, id Identity) net.Conn {
	clientEnd, serverEnd := net.Pipe()
	link := &linkEnd{Conn: clientEnd}
	end := localEnd{Conn: serverEnd, link: link, restricted: id.User != ""}
	switch user := cmp.Or(id.User, u.Options().User); {
	case u.HasLogin():
	case user != "":
		end.user = &mq.User{Name: user}
	default:
		end.user = &mq.User{Name: UnrestrictedUser, Tags: []string{"impersonator"}, Rights: allRights{}, TrustsDeaths: id.TrustsDeaths}
	}
	go d.Serve(end)
	return link
}

// linkEnd is the link's side of a connection to this node.
type linkEnd struct {
	net.Conn
	closed atomic.Bool
}

func (e *linkEnd) Close() error {
	e.closed.Store(true)
	return e.Conn.Close()
}

// localEnd is the server's side of a connection to this node. It implements frontend.Internal.
type localEnd struct {
	net.Conn
	link       *linkEnd
	user       *mq.User
	restricted bool
}

func (e localEnd) User() *mq.User       { return e.user }
func (e localEnd) IsLoopback() bool     { return !e.restricted }
func (e localEnd) LocalAddr() net.Addr  { return linkAddr{} }
func (e localEnd) RemoteAddr() net.Addr { return linkAddr{} }

// HasHungUp tells a server that is not reading, as during an alarm, that the link has gone.
func (e localEnd) HasHungUp() bool { return e.link.closed.Load() }

type linkAddr struct{}

func (linkAddr) Network() string { return "memory" }
func (linkAddr) String() string  { return "link" }

// allRights is an mq.Rights that permits every operation and never expires.
type allRights struct{}

func (allRights) Enter(string) error            { return nil }
func (allRights) Use(_, _, _, _ string) error   { return nil }
func (allRights) Route(_, _, _, _ string) error { return nil }
func (allRights) Until() time.Time              { return time.Time{} }
