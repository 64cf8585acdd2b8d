package admission

import (
	"errors"
	"maps"

	"warren/cluster/identity"
	"warren/cluster/wire"
	"warren/internal/fields"
)

// A member that connects from an unknown address must prove its membership. Its node and cluster ids are no
// proof, because metrics and the HTTP API show them. Each node therefore generates a random key, called its
// pass, and members exchange all passes that they have. A node challenges a peer at an unknown address to
// prove that it has the challenging node's pass.
const passBytes = 32

var errNotMember = errors.New("passes are exchanged between members only")

// Pass implements port.Gate.
func (g *Gate) Pass(id string) []byte { return g.file.get().Passes[id] }

// PassesFor encodes all passes for a member. It returns nil for any other node.
func (g *Gate) PassesFor(to string) (b []byte) {
	if g.id.Get().ClusterID == "" || !g.isMember(to) {
		return nil
	}
	for id, pass := range g.file.get().Passes {
		b = fields.AppendString(fields.AppendString(b, id), string(pass))
	}
	return b
}

// MergePasses stores the passes that a member has sent, and reports whether any is new. A stored pass is
// replaced only if its owner sends it, so the exchange terminates even if a node has lost its pass and
// generated another.
func (g *Gate) MergePasses(from string, b []byte) (bool, error) {
	if g.id.Get().ClusterID == "" || !g.isMember(from) {
		return false, errNotMember
	}
	received := map[string][]byte{}
	for d := wire.Decode(b); d.More(); {
		id, pass := d.Text(), d.Text()
		if d.Err() != nil || !identity.ValidID(id) || len(pass) != passBytes || len(received) == hostsMax {
			return false, errors.New("malformed passes")
		}
		received[id] = []byte(pass)
	}
	return g.file.update(func(s *state) {
		for id, pass := range received {
			if id == from || s.Passes[id] == nil {
				s.Passes[id] = pass
			}
		}
		maps.DeleteFunc(s.Passes, func(id string, _ []byte) bool { return g.isForgotten(id) })
	}), nil
}
