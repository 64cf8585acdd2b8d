package member

import (
	"context"
	"errors"
	"fmt"
	"math"
	"time"

	"warren/cluster/identity"
	"warren/cluster/rpc"
	"warren/internal/fields"
	"warren/internal/remote"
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
		decision, err := f.requestJoin(ctx, id)
		if err != nil {
			f.log.Info("join request failed; retrying", "peer", id, "err", err)
			continue
		}

		switch {
		case decision.outcome == joinRefused:
			return false, fmt.Errorf("cannot join: %s", decision.text)
		case !identity.ValidID(decision.text):
			f.log.Warn("malformed response to a join request", "peer", id)
		case decision.outcome == joinRedirected:
			targets = append([]string{decision.text}, targets...)
		default:
			return f.saveMembership(decision.text, decision.incarnation), nil
		}
	}
	return false, nil
}

// admitCall asks a member to admit the sender.
var admitCall = remote.New(rpc.KindAdmit, (*Joiner).layout, (*joinDecision).layout)

// layout omits the ID, which the connection proves.
func (j *Joiner) layout(c *fields.Codec) {
	c.Text(&j.Name, &j.Addr)
	c.UpTo(math.MaxInt32, &j.Level)
}

type joinDecision struct {
	outcome     byte
	text        string // the cluster's ID, the ID of the node to ask instead, or the reason of a refusal
	incarnation uint32 // of the member that accepts
}

func (d *joinDecision) layout(c *fields.Codec) {
	c.Byte(&d.outcome)
	c.Text(&d.text)
	if d.outcome == joinAccepted {
		c.Uint(&d.incarnation)
	}
}

func (f *Bootstrapper) requestJoin(ctx context.Context, id string) (joinDecision, error) {
	ctx, cancel := context.WithTimeout(ctx, joinTimeout)
	defer cancel()
	self := f.Gossip.localMember()
	return admitCall.Send(ctx, rpc.To(f.caller, id), Joiner{Name: self.Name, Addr: self.Addr, Level: f.Level})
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

func (f *Bootstrapper) onAdmit(ctx context.Context, from string, joiner Joiner) (joinDecision, error) {
	self := f.id.Get()
	if self.ClusterID == "" || f.OnJoin == nil {
		return joinDecision{}, errors.New("this node is not in a cluster yet")
	}

	joiner.ID = from
	err := f.OnJoin(ctx, joiner)
	if refusal, ok := errors.AsType[*Refusal](err); ok {
		return joinDecision{outcome: joinRefused, text: refusal.Why}, nil
	}
	if redirect, ok := errors.AsType[*Redirect](err); ok {
		if redirect.ID == "" || redirect.ID == self.ID {
			return joinDecision{}, errors.New("the cluster has no leader at the moment")
		}
		return joinDecision{outcome: joinRedirected, text: redirect.ID}, nil
	}
	return joinDecision{outcome: joinAccepted, text: self.ClusterID, incarnation: uint32(self.Incarnation)}, err
}
