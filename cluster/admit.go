package cluster

import (
	"context"
	"errors"
	"net/netip"
	"sync"
	"time"

	"warren/cluster/admission"
	"warren/cluster/await"
	"warren/cluster/rpc"
)

// passesRetryDelay is the delay after a failed exchange of passes.
const passesRetryDelay = time.Second

// openGate sets up the admission of peers that have no secret.
func (c *Cluster) openGate() {
	c.gate = admission.Open(c.cfg.admissionPolicy(), c.identity, c.addresses.IsForgotten, c.log)
}

func (c *Config) admissionPolicy() admission.Policy {
	return admission.Policy{Join: c.Join, AnyHost: c.AdmitAnyHost, Secret: len(c.Secret) > 0, Cookie: c.SecretIsCookie, Plain: c.PreviouslyNone}
}

// exchangePasses sends this node's passes (the random tokens by which members without a secret recognize each
// other) to a member, and merges the passes in the response. It retries while the lane is up, since one of
// the two nodes may not know yet that the other is a member. Nodes that require a secret exchange passes too.
// Otherwise, after a restart without that requirement, they would admit anyone who claims a member's id.
func (c *Cluster) exchangePasses(ctx context.Context, id string) {
	for id != c.id && c.lanes.IsUp(id) {
		callCtx, cancel := context.WithTimeout(ctx, smallCallTimeout)
		peerPasses, err := passesCall.Send(callCtx, rpc.To(c, id), c.gate.PassesFor(id))
		cancel()
		if err == nil {
			err = c.mergePasses(id, peerPasses)
		}
		if err == nil || !await.For(ctx, passesRetryDelay) {
			return
		}
	}
}

func (c *Cluster) onPasses(_ context.Context, from string, req []byte) ([]byte, error) {
	if err := c.mergePasses(from, req); err != nil {
		return nil, err
	}
	return c.gate.PassesFor(from), nil
}

// mergePasses stores a member's passes, and forwards new ones to the other peers.
func (c *Cluster) mergePasses(from string, passes []byte) error {
	changed, err := c.gate.MergePasses(from, passes)
	if changed {
		for _, id := range c.lanes.Connected() {
			c.work.Go(func() { c.exchangePasses(c.ctx, id) })
		}
	}
	return err
}

// AllowJoin admits the given hosts without a secret for the duration admission.AllowFor, on this node and on
// the members that it is connected to. Any of those nodes can then admit a new node.
func (c *Cluster) AllowJoin(ctx context.Context, hosts []netip.Addr) error {
	if !c.gate.AllowsPlain() || c.gate.IsAdoptingSecret() {
		return ErrSecretRequired
	}
	var calls sync.WaitGroup
	for _, host := range hosts {
		c.gate.Allow(host)
		for _, id := range c.lanes.Connected() {
			calls.Go(func() {
				ctx, cancel := context.WithTimeout(ctx, smallCallTimeout)
				defer cancel()
				if _, err := allowCall.Send(ctx, rpc.To(c, id), host.AsSlice()); err != nil {
					c.log.Info("failed to forward allow_join to a member", "peer", id, "host", host, "err", err)
				}
			})
		}
	}
	calls.Wait()
	return nil
}

// ErrSecretRequired is AllowJoin's error on a node that has a secret.
var ErrSecretRequired = errors.New("this node has a cluster secret, so allow_join is not needed: configure the same secret on the new node")

func (c *Cluster) onAllow(_ context.Context, from string, address []byte) (done struct{}, _ error) {
	host, ok := netip.AddrFromSlice(address)
	if !ok || !c.isMember(from) {
		return done, errors.New("malformed permission, or not from a member")
	}
	c.gate.Allow(host)
	return done, nil
}

// Expelled returns a channel that is closed when a peer refuses this node because it was removed from the
// cluster.
func (c *Cluster) Expelled() <-chan struct{} { return c.gate.Expelled() }

// UsesSecret reports whether a node is this one, or has used this node's current secret in its last handshake.
func (c *Cluster) UsesSecret(id string) bool {
	return id == c.id || c.advertisedAddr.Load() != nil && c.port.UsesCurrentSecret(id)
}

// IsAdoptingSecret reports whether this node has a secret, and still admits members without it.
func (c *Cluster) IsAdoptingSecret() bool { return c.gate.IsAdoptingSecret() }

// RequireSecret ends the transition to a cluster secret. From then on, members without the secret are
// refused.
func (c *Cluster) RequireSecret() {
	c.gate.RequireSecret()
	c.log.Info("all members use the cluster secret; connections without it are now refused")
}
