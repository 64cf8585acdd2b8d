package transport

import (
	"encoding/binary"
	"time"

	"github.com/hashicorp/raft"

	"warren/cluster/wire"
	"warren/internal/fields"
	"warren/storage/snapshot"
)

// entryBytesMin is the minimum size of an encoded entry. It limits the entry count that a message can claim.
const entryBytesMin = 6

// entriesMax limits the entries of one message. A leader sends at most 256.
const entriesMax = 4096

func appendRPCHeader(dst []byte, h raft.RPCHeader) []byte {
	dst = binary.AppendVarint(dst, int64(h.ProtocolVersion))
	dst = fields.AppendBytes(dst, h.ID)
	return fields.AppendBytes(dst, h.Addr)
}

func readRPCHeader(d *wire.Decoder) raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersion(d.Int()), ID: d.Bytes(), Addr: d.Bytes()}
}

// encodeAppend encodes an AppendEntries in two parts: the fields of the request and its entries, and then the
// entries' data, which is not copied.
func encodeAppend(a *raft.AppendEntriesRequest) (body []byte, data [][]byte) {
	body = make([]byte, 0, 128+40*len(a.Entries))
	body = appendRPCHeader(body, a.RPCHeader)
	body = binary.AppendUvarint(body, a.Term)
	body = binary.AppendUvarint(body, a.PrevLogEntry)
	body = binary.AppendUvarint(body, a.PrevLogTerm)
	body = binary.AppendUvarint(body, a.LeaderCommitIndex)
	body = binary.AppendUvarint(body, uint64(len(a.Entries)))
	if len(a.Entries) > 0 {
		data = make([][]byte, 0, len(a.Entries))
	}
	for _, e := range a.Entries {
		body = binary.AppendUvarint(body, e.Index)
		body = binary.AppendUvarint(body, e.Term)
		body = append(body, byte(e.Type))
		body = binary.AppendUvarint(body, uint64(len(e.Data)))
		body = fields.AppendBytes(body, e.Extensions)
		at := int64(0)
		if !e.AppendedAt.IsZero() {
			at = e.AppendedAt.UnixNano()
		}
		body = binary.AppendVarint(body, at)
		if len(e.Data) > 0 {
			data = append(data, e.Data)
		}
	}
	switch {
	case !isAppendTime(*appendTimeField(a)):
	case len(data) == 0:
		body = append(body, *appendTimeField(a)...)
	default:
		data = append(data, *appendTimeField(a))
	}
	return body, data
}

// decodeAppend decodes an AppendEntries. The entries share one allocation, and their data aliases b.
func decodeAppend(b []byte) (*raft.AppendEntriesRequest, error) {
	d := wire.Decode(b)
	a := &raft.AppendEntriesRequest{
		RPCHeader: readRPCHeader(&d), // names the leader; the Leader field is for protocol versions before 3
		Term:      d.Uint(),
	}
	a.PrevLogEntry, a.PrevLogTerm, a.LeaderCommitIndex = d.Uint(), d.Uint(), d.Uint()
	n := d.Uint()
	if n > min(entriesMax, uint64(len(d.Rest())/entryBytesMin)) {
		return nil, wire.ErrMalformed
	}
	if n == 0 {
		return a, endAppend(&d, a)
	}
	logs := make([]struct {
		raft.Log
		bytes uint64
	}, n)
	a.Entries = make([]*raft.Log, n)
	for i := range logs {
		l := &logs[i]
		l.Index, l.Term, l.Type = d.Uint(), d.Uint(), raft.LogType(d.Byte())
		l.bytes = d.Uint()
		l.Extensions = d.Bytes()
		if at := d.Int(); at != 0 {
			l.AppendedAt = time.Unix(0, at)
		}
		a.Entries[i] = &l.Log
	}
	for i := range logs {
		logs[i].Data = d.Take(logs[i].bytes)
	}
	return a, endAppend(&d, a)
}

// endAppend reads the optional timestamp after a request (see appendtime.go), and checks that no bytes remain.
func endAppend(d *wire.Decoder, a *raft.AppendEntriesRequest) error {
	if isAppendTime(d.Rest()) {
		*appendTimeField(a) = d.Take(appendTimeBytes)
	}
	return d.End()
}

func encodeAppendResponse(r *raft.AppendEntriesResponse) []byte {
	dst := appendRPCHeader(make([]byte, 0, 64), r.RPCHeader)
	dst = binary.AppendUvarint(dst, r.Term)
	dst = binary.AppendUvarint(dst, r.LastLog)
	dst = fields.AppendBool(dst, r.Success)
	return fields.AppendBool(dst, r.NoRetryBackoff)
}

func decodeAppendResponse(b []byte, r *raft.AppendEntriesResponse) error {
	d := wire.Decode(b)
	*r = raft.AppendEntriesResponse{RPCHeader: readRPCHeader(&d), Term: d.Uint(), LastLog: d.Uint(), Success: d.Bool(), NoRetryBackoff: d.Bool()}
	return d.End()
}

func encodeVote(v *raft.RequestVoteRequest) []byte {
	dst := appendRPCHeader(make([]byte, 0, 96), v.RPCHeader)
	dst = binary.AppendUvarint(dst, v.Term)
	dst = binary.AppendUvarint(dst, v.LastLogIndex)
	dst = binary.AppendUvarint(dst, v.LastLogTerm)
	return fields.AppendBool(dst, v.LeadershipTransfer)
}

func decodeVote(b []byte) (*raft.RequestVoteRequest, error) {
	d := wire.Decode(b)
	v := &raft.RequestVoteRequest{RPCHeader: readRPCHeader(&d), Term: d.Uint(),
		LastLogIndex: d.Uint(), LastLogTerm: d.Uint(), LeadershipTransfer: d.Bool()}
	return v, d.End()
}

func encodeVoteResponse(r *raft.RequestVoteResponse) []byte {
	dst := appendRPCHeader(make([]byte, 0, 64), r.RPCHeader)
	dst = binary.AppendUvarint(dst, r.Term)
	dst = fields.AppendBytes(dst, r.Peers)
	return fields.AppendBool(dst, r.Granted)
}

func decodeVoteResponse(b []byte, r *raft.RequestVoteResponse) error {
	d := wire.Decode(b)
	*r = raft.RequestVoteResponse{RPCHeader: readRPCHeader(&d), Term: d.Uint(), Peers: d.Bytes(), Granted: d.Bool()}
	return d.End()
}

func encodePreVote(v *raft.RequestPreVoteRequest) []byte {
	dst := appendRPCHeader(make([]byte, 0, 96), v.RPCHeader)
	dst = binary.AppendUvarint(dst, v.Term)
	dst = binary.AppendUvarint(dst, v.LastLogIndex)
	return binary.AppendUvarint(dst, v.LastLogTerm)
}

func decodePreVote(b []byte) (*raft.RequestPreVoteRequest, error) {
	d := wire.Decode(b)
	v := &raft.RequestPreVoteRequest{RPCHeader: readRPCHeader(&d), Term: d.Uint(), LastLogIndex: d.Uint(), LastLogTerm: d.Uint()}
	return v, d.End()
}

func encodePreVoteResponse(r *raft.RequestPreVoteResponse) []byte {
	dst := appendRPCHeader(make([]byte, 0, 64), r.RPCHeader)
	dst = binary.AppendUvarint(dst, r.Term)
	return fields.AppendBool(dst, r.Granted)
}

func decodePreVoteResponse(b []byte, r *raft.RequestPreVoteResponse) error {
	d := wire.Decode(b)
	*r = raft.RequestPreVoteResponse{RPCHeader: readRPCHeader(&d), Term: d.Uint(), Granted: d.Bool()}
	return d.End()
}

func encodeInstall(i *raft.InstallSnapshotRequest) []byte {
	dst := appendRPCHeader(make([]byte, 0, 256), i.RPCHeader)
	dst = binary.AppendVarint(dst, int64(i.SnapshotVersion))
	dst = binary.AppendUvarint(dst, i.Term)
	dst = fields.AppendBytes(dst, i.Leader)
	dst = binary.AppendUvarint(dst, i.LastLogIndex)
	dst = binary.AppendUvarint(dst, i.LastLogTerm)
	dst = fields.AppendBytes(dst, i.Peers)
	dst = fields.AppendBytes(dst, i.Configuration)
	dst = binary.AppendUvarint(dst, i.ConfigurationIndex)
	return binary.AppendVarint(dst, i.Size)
}

// decodeInstall decodes a request, and the optional list of files that follows it.
func decodeInstall(b []byte) (*raft.InstallSnapshotRequest, []snapshot.File, error) {
	d := wire.Decode(b)
	i := &raft.InstallSnapshotRequest{RPCHeader: readRPCHeader(&d), SnapshotVersion: raft.SnapshotVersion(d.Int()),
		Term: d.Uint(), Leader: d.Bytes(), LastLogIndex: d.Uint(), LastLogTerm: d.Uint(), Peers: d.Bytes(),
		Configuration: d.Bytes(), ConfigurationIndex: d.Uint(), Size: d.Int()}
	var files []snapshot.File
	if d.More() {
		files = readFiles(&d)
	}
	return i, files, d.End()
}

func encodeInstallResponse(r *raft.InstallSnapshotResponse) []byte {
	dst := appendRPCHeader(make([]byte, 0, 64), r.RPCHeader)
	dst = binary.AppendUvarint(dst, r.Term)
	return fields.AppendBool(dst, r.Success)
}

func decodeInstallResponse(b []byte, r *raft.InstallSnapshotResponse) error {
	d := wire.Decode(b)
	*r = raft.InstallSnapshotResponse{RPCHeader: readRPCHeader(&d), Term: d.Uint(), Success: d.Bool()}
	return d.End()
}
