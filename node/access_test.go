package node

import (
	"strings"
	"testing"
)

func statusWarnings(t *testing.T, n *testNode) string {
	t.Helper()
	s, err := n.reporter.Status(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(s.Warnings, "\n")
}

// restartWithSecret restarts a node at the same cluster address, with a secret.
func restartWithSecret(t *testing.T, n *testNode) *testNode {
	cfg := n.cfg
	cfg.ClusterListen, cfg.Secret = n.address(), []byte("0123456789abcdef")
	n.stop()
	return start(t, cfg)
}

func TestSecretEnforcedOnlyWhenAllMembersUseIt(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		await(t, "two voters", func() bool { return len(voters(t, []*testNode{one, two}, 0)) == 2 })

		one = restartWithSecret(t, one).awaitReady()
		if err := one.members.EnforceSecret(t.Context()); err != nil || !one.cluster.IsAdoptingSecret() {
			t.Fatalf("the secret is required before the other member has it: %v", err)
		}
		if got := statusWarnings(t, one); !strings.Contains(got, "have not connected with this node's cluster secret: two") {
			t.Errorf("status warnings = %q, want one that names node two", got)
		}

		two = restartWithSecret(t, two).awaitReady()
		await(t, "the secret to be required", func() bool { return !one.cluster.IsAdoptingSecret() && !two.cluster.IsAdoptingSecret() })
		if got := statusWarnings(t, one); got != "" {
			t.Errorf("status warnings = %q, want none", got)
		}
	})
}

// A node that starts without a majority has not applied its log, so its View lacks the other member.
func TestSecretNotEnforcedOnStaleMetadata(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		one := start(t, singleNodeConfig(t, "one")).awaitReady()
		two := start(t, joinConfig(t, "two", one)).awaitReady()
		await(t, "two voters", func() bool { return len(voters(t, []*testNode{one, two}, 0)) == 2 })
		two.stop()
		one = restartWithSecret(t, one)
		await(t, "the metadata replica to open", func() bool { return one.groups.Get(0) != nil })
		_ = one.members.EnforceSecret(t.Context()) // fails, or finds the other member
		if !one.cluster.IsAdoptingSecret() {
			t.Error("the secret is required, and the other member is locked out")
		}
	})
}

func TestStatusWarnsOfMissingSecret(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := startWith(t, singleNodeConfig(t, "one"), func(n *Node) { n.cfg.ClusterListen = ":25672" }).awaitReady() // the port itself stays on loopback
		if got := statusWarnings(t, n); !strings.Contains(got, "the cluster port :25672 has no secret") {
			t.Errorf("status warnings = %q, want one about the missing secret", got)
		}
		if got := n.reporter.OwnFigures().Warnings; len(got) != 1 {
			t.Errorf("node info warnings = %q, want one", got)
		}
	})
}

func TestAllowJoinRejectsInvalidHost(t *testing.T) {
	runSimulated(t, func(t *testing.T) {
		n := start(t, singleNodeConfig(t, "one")).awaitReady()
		for _, host := range []string{"", "10.0.0.7:25672", "10.0.0.0/8"} {
			if err := n.members.AllowJoin(t.Context(), host); err == nil {
				t.Errorf("AllowJoin(%q) succeeded, want an error", host)
			}
		}
		if err := n.members.AllowJoin(t.Context(), "192.0.2.7"); err != nil {
			t.Error(err)
		}
	})
}
