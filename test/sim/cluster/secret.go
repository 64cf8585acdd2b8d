package cluster

import (
	"math/rand/v2"
	"slices"

	"warren/cluster"
	"warren/test/sim/network"
)

// secretMode is how a cluster protects its cluster port. A node switches to the new secret when a fault
// restarts it, so secret changes are tested together with all kinds of faults.
type secretMode string

const (
	noSecret      secretMode = "no secret"
	adoptsSecret  secretMode = "a secret from each node's first restart on"
	rotatesSecret secretMode = "a secret that rotates with restarts"
	secretOneIn              = 12 // both modes with a secret are rare, because TLS is slow
)

// drawSecretMode uses its own random source, so it does not affect the seed's other choices.
func drawSecretMode(seed uint64) secretMode {
	switch rand.New(rand.NewPCG(seed, 4)).IntN(secretOneIn) {
	case 0:
		return adoptsSecret
	case 1:
		return rotatesSecret
	}
	return noSecret
}

// nextAccess returns the access settings of a machine's next process, following
// docs/security/cluster-secret.md. The caller holds c.mu.
func (c *Cluster) nextAccess(m *machine) cluster.Access {
	first, second := []byte("the first secret of the cluster"), []byte("the second secret of the cluster")
	bootstrapping, joining := !c.bootstrapped, m.bootstrapExpect == 0
	m.changedSecret = !bootstrapping
	hasOldSecret := func(other *machine) bool { return !other.changedSecret && !other.retired }
	switch {
	case c.secretMode == adoptsSecret && !bootstrapping:
		return cluster.Access{Secret: second, PreviouslyNone: joining}
	case c.secretMode != rotatesSecret:
		return cluster.Access{}
	case bootstrapping:
		return cluster.Access{Secret: first}
	case slices.ContainsFunc(c.machines, hasOldSecret):
		return cluster.Access{Secret: second, PreviousSecret: first}
	}
	return cluster.Access{Secret: second}
}

// allowJoin asks a member to admit a new node. A member with a secret rejects the command, and does not need
// it.
func (c *Cluster) allowJoin(m, via *machine) {
	_ = c.runCommand(via, "allow_join", network.Address(m.number).String()) // awaitJoin retries until the new node serves clients
}
