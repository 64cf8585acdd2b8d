package port

import (
	"errors"
	"fmt"
	"io"
	"net"
)

// A member takes part in Raft only if its build supports the feature level of this node's data directory. Otherwise a
// member that was down during a migration could return with its older build, and lead a group that it cannot read.
//
// The last release accepts no new field in a hello, and names no level. A response therefore has the level in place of
// the protocol's version, which that release ignores. The dialer sends its level only if the response asks for it, and
// the last release takes that request for a refusal.

var errOlderMember = errors.New("the peer runs a version that is too old for this node's data: stop it, and start it with this version")

// Level returns the highest feature level that the peer's build supports, or 0 for the last release and older ones.
func (w HelloResponse) Level() int {
	if w.level == helloVersion {
		return 0
	}
	return int(w.level)
}

// requiredLevel returns the level that the peer of a connection must name, or 0 if it need not name any.
func (p *Port) requiredLevel(r Role) int {
	level := p.id.Level()
	if !r.membersOnly() || level <= p.Levels.Oldest {
		return 0
	}
	return level
}

// receiveLevel reads the answer to helloWantsLevel.
func receiveLevel(conn net.Conn, required int) error {
	var level [1]byte
	_, err := io.ReadFull(conn, level[:])
	if errors.Is(err, io.EOF) {
		return errOlderMember
	}
	if err != nil {
		return fmt.Errorf("read the peer's feature level: %w", err)
	}

	if int(level[0]) < required {
		return errOlderMember
	}
	return nil
}

// exchangeLevels checks the level in a response, and sends this build's level if the response asks for it.
func (p *Port) exchangeLevels(conn net.Conn, r Role, w HelloResponse) error {
	lacksChecksums := w.flags&flagChecksums == 0
	if lacksChecksums || w.Level() < p.requiredLevel(r) {
		return errOlderMember
	}
	if w.status != helloWantsLevel {
		return nil
	}

	_, err := conn.Write([]byte{byte(p.Levels.Newest)})
	return err
}
