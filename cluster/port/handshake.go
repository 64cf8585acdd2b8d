package port

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"

	"warren/cluster/identity"
)

// Role is the purpose of a connection. Each role has its own connection, so that a snapshot never delays a
// vote.
type Role uint8

const (
	RoleControl  Role = 1 + iota // votes, heartbeats, timeout-now
	RoleData                     // AppendEntries that carry entries
	RoleLane                     // the broker's frames
	RoleBulk                     // snapshots, one connection each
	RoleGossip                   // memberlist's streams, one connection each
	RoleCall                     // small requests: join, prepare, commit, and those of package node
	RoleRelay                    // relays a connection of another role to a third node
	RoleLifeline                 // carries no data; closes when either process exits
	RoleTunnel                   // HTTP requests of a command line, one connection each
	RoleEnd                      // one past the last
)

// String returns the role's name for log messages.
func (r Role) String() string {
	names := [...]string{"?", "raft-control", "raft-data", "lane", "bulk", "gossip", "call", "via", "life", "tunnel"}
	if int(r) < len(names) {
		return names[r]
	}
	return fmt.Sprintf("role-%d", uint8(r))
}

// membersOnly reports whether the role is restricted to members of the same formed cluster.
func (r Role) membersOnly() bool {
	return r != RoleGossip && r != RoleCall && r != RoleTunnel
}

const (
	helloVersion = 1
	// AddrBytesMax is the maximum length of the address in a hello.
	AddrBytesMax       = 255
	helloBytes         = 60 // without the address
	helloResponseBytes = 44
)

const helloMagic = "WRN1"

// wrongPortProbeStart begins the HTTP request with which a node identifies the service at a join address. It sends one
// after any handshake without a response, so also to a node that is paused or behind a wrong MTU.
const wrongPortProbeStart = "HEAD"

// Status codes of a HelloResponse.
const (
	helloOK = iota
	helloBadRole
	helloBadVersion
	helloOtherNode        // the dialed id is not this node's
	helloOtherCluster     // the nodes belong to different clusters
	helloNotFormed        // the role is for members, and one side is not a member yet
	helloOtherIncarnation // the cluster incarnations differ, because of a recovery
	helloSelf             // the node dialed itself
	helloWantsSecret      // sent without TLS by a node that has a secret
	helloHasNoSecret      // sent to a TLS handshake by a node that has none
	helloDuplicate        // another process is running with the dialer's id
	helloNotAdmitted      // the Gate refuses the dialer; the id field holds its observed host
	helloChallenge        // the dialer must prove that it has this node's pass; the cluster id field holds the nonce
	helloExpelled         // the dialer was removed from the cluster
	helloWantsLevel       // accepted, if the dialer now sends a feature level (u8) that is high enough
)

var (
	errNotWarren    = errors.New("not a warren cluster port")
	errWantsSecret  = errors.New("the peer requires a cluster secret, but this node has none")
	errHasSecret    = errors.New("the peer uses a cluster secret, but this node has none")
	errHelloRefused = errors.New("hello refused")
	errRejected     = errors.New("the peer has a different cluster secret, or is not a Warren node")
	errCorrupted    = errors.New("received corrupted data")
	errChallenged   = errors.New("the peer requires proof of membership")
)

// Connection errors that callers can act on.
var (
	ErrNoSecret     = errors.New("this node uses a cluster secret, but the peer does not")
	ErrOtherSecret  = errors.New("the peer has a different cluster secret")
	ErrForeignTLS   = errors.New("the peer uses TLS, but not Warren's cluster protocol: check that --join or cluster.join names cluster ports (25672 by default), not AMQP or HTTPS ports")
	ErrBadRole      = fmt.Errorf("%w: the peer does not know the role", errHelloRefused)
	ErrOtherCluster = fmt.Errorf("%w: the peer belongs to another cluster", errHelloRefused)
	ErrSelf         = errors.New("the address is this node's own")
	ErrNotAdmitted  = errors.New("without a cluster secret, a node admits only its own account on its machine, members and the hosts of its join list")
	ErrExpelled     = errors.New("the peer reports that this node was removed from the cluster")
)

// flagChecksums in a hello or its response is always set: without it, the last release would not use a
// wire.ChecksumConn. The other bits hold the process's Incarnation.
const flagChecksums = 1 << 0

// Hello is the first message of every connection, inside TLS if there is a secret. Format: magic[4], version
// u8, role u8, flags u16, id[16], target[16] (zeros: any node), cluster id[16] (zeros: none yet), incarnation
// u32 (big-endian), then a u8 length and the dialer's advertised address.
type Hello struct {
	Role        Role
	flags       uint16
	ID          string
	Target      string // empty: any
	ClusterID   string // empty: none
	incarnation uint32
	addr        string // the dialer's advertised address; may be empty
}

// Append appends the encoded hello to dst.
func (h Hello) Append(dst []byte) []byte {
	dst = append(dst, helloMagic...)
	dst = append(dst, helloVersion, byte(h.Role))
	dst = binary.BigEndian.AppendUint16(dst, h.flags)
	dst = identity.AppendID(dst, h.ID)
	dst = identity.AppendID(dst, h.Target)
	dst = identity.AppendID(dst, h.ClusterID)
	dst = binary.BigEndian.AppendUint32(dst, h.incarnation)
	if len(h.addr) > AddrBytesMax {
		h.addr = ""
	}
	dst = append(dst, byte(len(h.addr)))
	return append(dst, h.addr...)
}

// readHello reads a hello. The version is checked before the rest is read: a
// later version may be longer.
func readHello(r io.Reader) (Hello, byte, error) {
	var b [helloBytes + 1]byte
	if _, err := io.ReadFull(r, b[:6]); err != nil {
		return Hello{}, 0, fmt.Errorf("read hello: %w", err)
	}
	if string(b[:4]) != helloMagic {
		if b[0] == 0x16 && b[1] == 3 { // a TLS handshake record
			return Hello{}, 0, errHasSecret
		}
		return Hello{}, 0, fmt.Errorf("%w: first bytes %q", errNotWarren, b[:4])
	}
	if b[4] != helloVersion {
		return Hello{}, helloBadVersion, fmt.Errorf("the peer uses protocol version %d, this node uses %d", b[4], helloVersion)
	}
	h := Hello{Role: Role(b[5])}
	if h.Role < RoleControl || h.Role >= RoleEnd {
		return Hello{}, helloBadRole, fmt.Errorf("unknown role %d", b[5])
	}
	if _, err := io.ReadFull(r, b[6:]); err != nil {
		return Hello{}, 0, fmt.Errorf("read hello: %w", err)
	}
	h.flags = binary.BigEndian.Uint16(b[6:])
	h.ID, h.Target, h.ClusterID = identity.ReadID(b[8:]), identity.ReadID(b[24:]), identity.ReadID(b[40:])
	h.incarnation = binary.BigEndian.Uint32(b[56:])
	addr := make([]byte, b[helloBytes])
	if _, err := io.ReadFull(r, addr); err != nil {
		return Hello{}, 0, fmt.Errorf("read hello: %w", err)
	}
	h.addr = string(addr)
	if !identity.ValidID(h.ID) || (h.Target != "" && !identity.ValidID(h.Target)) || (h.ClusterID != "" && !identity.ValidID(h.ClusterID)) {
		return Hello{}, 0, fmt.Errorf("%w: malformed ids in the hello", errNotWarren)
	}
	return h, helloOK, nil
}

// HelloResponse is the response to a Hello. Format: magic[4], feature level u8, status u8, flags u16, id[16],
// cluster id[16], incarnation u32.
type HelloResponse struct {
	level       byte // see Level
	status      byte
	flags       uint16
	ID          string
	ClusterID   string
	incarnation uint32
}

func (w HelloResponse) append(dst []byte) []byte {
	dst = append(dst, helloMagic...)
	dst = append(dst, max(w.level, helloVersion), w.status)
	dst = binary.BigEndian.AppendUint16(dst, w.flags)
	dst = identity.AppendID(dst, w.ID)
	dst = identity.AppendID(dst, w.ClusterID)
	return binary.BigEndian.AppendUint32(dst, w.incarnation)
}

func readHelloResponse(r io.Reader) (HelloResponse, error) {
	var b [helloResponseBytes]byte
	if _, err := io.ReadFull(r, b[:]); err != nil {
		return HelloResponse{}, fmt.Errorf("read answer to hello: %w", err)
	}
	if string(b[:4]) != helloMagic {
		return HelloResponse{}, fmt.Errorf("%w: it answered %q", errNotWarren, b[:4])
	}
	w := HelloResponse{level: b[4], status: b[5], flags: binary.BigEndian.Uint16(b[6:]), ID: identity.ReadID(b[8:]), ClusterID: identity.ReadID(b[24:]), incarnation: binary.BigEndian.Uint32(b[40:])}
	return w, w.err()
}

// err converts the status to the dialer's error.
func (w HelloResponse) err() error {
	reason := ""
	switch w.status {
	case helloOK, helloWantsLevel:
		if identity.ValidID(w.ID) {
			return nil
		}
		reason = "malformed id"
	case helloSelf:
		return ErrSelf
	case helloBadRole:
		return ErrBadRole
	case helloBadVersion:
		reason = "the peer uses another version of the protocol"
	case helloOtherNode:
		reason = "a different node is listening at the address: " + w.ID
	case helloOtherCluster:
		return fmt.Errorf("%w: %s", ErrOtherCluster, w.ClusterID)
	case helloNotFormed:
		reason = "the peer is not in the cluster yet"
	case helloOtherIncarnation:
		reason = fmt.Sprintf("the peer is in incarnation %d of the cluster", w.incarnation)
	case helloWantsSecret:
		return errWantsSecret
	case helloDuplicate:
		return errDuplicate
	case helloNotAdmitted:
		return notAdmittedError(decodeHost(w.ID))
	case helloChallenge:
		return errChallenged
	case helloExpelled:
		return ErrExpelled
	default:
		reason = fmt.Sprintf("status %d", w.status)
	}
	return fmt.Errorf("%w: %s", errHelloRefused, reason)
}
