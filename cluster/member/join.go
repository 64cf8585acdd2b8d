package member

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"math"
	"time"

	"warren/cluster/identity"
	"warren/cluster/rpc"
	"warren/cluster/wire"
	"warren/internal/fields"
)

// joinTimeout is how long a member may take to decide on a join request.
const joinTimeout = 30 * time.Second

// Joiner is a node that wants to join.
type Joiner struct {
	ID, Name, Addr string
	Level          int // the highest feature level that its build supports
}

// JoinHandler decides whether a node may join, and makes it a member. It may be called again for the same
// node. It returns a *Redirect unless it runs on the metadata leader, and a *Refusal for a node that can
// never join.
type JoinHandler func(ctx context.Context, joiner Joiner) error

// Redirect is the error with which a JoinHandler refers a request to the leader. ID is empty if no leader is
// known.
type Redirect struct{ ID string }

func (r *Redirect) Error() string { return "ask node " + r.ID }

// Refusal is the reason why a node cannot join until an operator intervenes.
type Refusal struct{ Why string }

func (r *Refusal) Error() string { return r.Why }

// Responses to KindAdmit.
const (
	joinAccepted = iota
	joinRedirected
	joinRefused // the reason follows
)

// tryJoin asks the visible members, and the nodes that they redirect to, to admit this node. It reports
// whether the node has joined. An error means that retrying will not help.
func (f *Bootstrapper) tryJoin(ctx context.Context, members []Member) (bool, error) {
	asked := map[string]bool{}
	var targets []string
	for _, m := range members {
		if m.Alive && m.ClusterID != "" {
			targets = append(targets, m.ID)
		}
	}
	for len(targets) > 0 && ctx.Err() == nil {
		id := targets[0]
		targets = targets[1:]
		if asked[id] {
			continue
		}
		asked[id] = true
		b, err := f.requestJoin(ctx, id)
		if err != nil {
			f.log.Info("join request failed; retrying", "peer", id, "err", err)
			continue
		}
		d := wire.Decode(b)
		switch d.Byte() {
		case joinRedirected:
			if next := d.Text(); identity.ValidID(next) {
				targets = append([]string{next}, targets...)
			}
			continue
		case joinRefused:
			return false, fmt.Errorf("cannot join: %s", d.Text())
		}
		clusterID, incarnation := d.Text(), uint32(d.Uint())
		if d.End() != nil || !identity.ValidID(clusterID) {
			f.log.Warn("malformed response to a join request", "peer", id)
			continue
		}
		return f.saveMembership(clusterID, incarnation), nil
	}
	return false, nil
}

// requestJoin sends KindAdmit to a member.
func (f *Bootstrapper) requestJoin(ctx context.Context, id string) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	self := f.Gossip.localMember()
	req := fields.AppendString(fields.AppendString(nil, self.Name), self.Addr)
	return f.call(ctx, id, rpc.KindAdmit, binary.AppendUvarint(req, uint64(f.Level)))
}

// saveMembership makes a granted membership durable.
func (f *Bootstrapper) saveMembership(clusterID string, incarnation uint32) bool {
	saved := false
	err := f.id.Update(func(n *identity.File) bool {
		if n.ClusterID != "" || n.Prepared != nil {
			return false
		}
		n.ClusterID, n.Incarnation = clusterID, incarnation
		saved = true
		return true
	})
	if err != nil {
		f.log.Error("failed to save the node identity", "err", err)
		return false
	}
	f.Gossip.announce()
	return saved
}

func (f *Bootstrapper) onAdmit(ctx context.Context, from string, req []byte) ([]byte, error) {
	d := wire.Decode(req)
	joiner := Joiner{ID: from, Name: d.Text(), Addr: d.Text(), Level: int(min(d.Uint(), math.MaxInt32))}
	if err := d.Err(); err != nil { // later builds may send more
		return nil, err
	}
	response, err := f.decideJoin(ctx, joiner)
	var refusal *Refusal
	if errors.As(err, &refusal) {
		return fields.AppendString([]byte{joinRefused}, refusal.Why), nil
	}
	return response, err
}

// decideJoin builds the response to a join request.
func (f *Bootstrapper) decideJoin(ctx context.Context, joiner Joiner) ([]byte, error) {
	self := f.id.Get()
	if self.ClusterID == "" || f.OnJoin == nil {
		return nil, errors.New("this node is not in a cluster yet")
	}
	err := f.OnJoin(ctx, joiner)
	var redirect *Redirect
	if errors.As(err, &redirect) {
		if redirect.ID == "" || redirect.ID == self.ID {
			return nil, errors.New("the cluster has no leader at the moment")
		}
		return fields.AppendString([]byte{joinRedirected}, redirect.ID), nil
	}
	if err != nil {
		return nil, err
	}
	return binary.AppendUvarint(fields.AppendString([]byte{joinAccepted}, self.ClusterID), uint64(self.Incarnation)), nil
}
