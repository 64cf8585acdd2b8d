package transport

import (
	"fmt"

	"github.com/hashicorp/raft"

	"warren/cluster/rpc"
	"warren/cluster/wire"
)

// Receive handles a Raft request from a peer.
func (t *Transport) Receive(q rpc.Request) {
	cmd, err := decodeRequest(q.Head.Type, q.Body)
	if err != nil {
		q.Respond(nil, err)
		return
	}
	if a, ok := cmd.(*raft.AppendEntriesRequest); ok {
		t.installSlot.cancelBefore(a.Term)
	}
	t.Votes.Observe(q.From, cmd)
	if r, refused := t.Health.CheckRequest(cmd, t.header()); refused {
		q.Respond(encodeResponse(r))
		return
	}
	var x *bufferedRequest
	if a, ok := cmd.(*raft.AppendEntriesRequest); ok && len(a.Entries) > 0 && t.Buffers != nil {
		x = t.recycler.add(t.Buffers, q.Body, a, t.pacer.Load().recycleBytesLimit())
	}
	isContinued := q.Head.Flags&rpc.FlagContinued != 0
	t.deliver(inbound{rpc: raft.RPC{Command: cmd}, isContinued: isContinued, done: func(r raft.RPCResponse) {
		if x != nil {
			t.recycler.recordResponse(x, r)
		}
		q.Respond(encodeResponse(r))
	}})
}

func (t *Transport) header() raft.RPCHeader {
	return raft.RPCHeader{ProtocolVersion: raft.ProtocolVersionMax, ID: []byte(t.Node), Addr: []byte(t.Node)}
}

func decodeRequest(typ uint8, b []byte) (any, error) {
	switch typ {
	case rpc.TypeAppend:
		return decodeAppend(b)
	case rpc.TypeVote:
		return decodeVote(b)
	case rpc.TypePreVote:
		return decodePreVote(b)
	case rpc.TypeTimeoutNow:
		d := wire.Decode(b)
		return &raft.TimeoutNowRequest{RPCHeader: readRPCHeader(&d)}, d.End()
	default:
		return nil, fmt.Errorf("%w: unknown type %d", wire.ErrMalformed, typ)
	}
}

func encodeResponse(r raft.RPCResponse) ([]byte, error) {
	if r.Error != nil {
		return nil, r.Error
	}
	switch a := r.Response.(type) {
	case *raft.AppendEntriesResponse:
		return encodeAppendResponse(a), nil
	case *raft.RequestVoteResponse:
		return encodeVoteResponse(a), nil
	case *raft.RequestPreVoteResponse:
		return encodePreVoteResponse(a), nil
	case *raft.TimeoutNowResponse:
		return appendRPCHeader(nil, a.RPCHeader), nil
	case *raft.InstallSnapshotResponse:
		return encodeInstallResponse(a), nil
	default:
		return nil, fmt.Errorf("raft answered with a %T", a)
	}
}

// inbound is a request for this group's Raft.
type inbound struct {
	rpc         raft.RPC // without RespChan
	done        func(raft.RPCResponse)
	isContinued bool // see rpc.FlagContinued
}
