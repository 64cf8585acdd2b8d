package lifecycle

import (
	"strings"
	"testing"

	"warren/node"
	"warren/node/nodetest"
)

func statusWarnings(t *testing.T, n *nodetest.Node) string {
	t.Helper()
	s, err := n.Reporter.Status(t.Context(), 0)
	if err != nil {
		t.Fatal(err)
	}
	return strings.Join(s.Warnings, "\n")
}

// restartWithSecret restarts a node at the same cluster address, with a secret.
func restartWithSecret(t *testing.T, n *nodetest.Node) *nodetest.Node {
	cfg := *n.Config
	cfg.ClusterListen, cfg.Secret = n.Address(), []byte("0123456789abcdef")
	n.Stop()
	return nodetest.Start(t, cfg)
}

func TestSecretEnforcedOnlyWhenAllMembersUseIt(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		nodetest.Await(t, "two voters", func() bool { return len(nodetest.Voters(t, []*nodetest.Node{one, two}, 0)) == 2 })

		one = restartWithSecret(t, one).AwaitReady()
		if err := one.Members.EnforceSecret(t.Context()); err != nil || !one.Cluster.IsAdoptingSecret() {
			t.Fatalf("the secret is required before the other member has it: %v", err)
		}
		if got := statusWarnings(t, one); !strings.Contains(got, "have not connected with this node's cluster secret: two") {
			t.Errorf("status warnings = %q, want one that names node two", got)
		}

		two = restartWithSecret(t, two).AwaitReady()
		nodetest.Await(t, "the secret to be required", func() bool { return !one.Cluster.IsAdoptingSecret() && !two.Cluster.IsAdoptingSecret() })
		if got := statusWarnings(t, one); got != "" {
			t.Errorf("status warnings = %q, want none", got)
		}
	})
}

// A node that starts without a majority has not applied its log, so its View lacks the other member.
func TestSecretNotEnforcedOnStaleMetadata(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		one := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		two := nodetest.Start(t, nodetest.JoinConfig(t, "two", one)).AwaitReady()
		nodetest.Await(t, "two voters", func() bool { return len(nodetest.Voters(t, []*nodetest.Node{one, two}, 0)) == 2 })
		two.Stop()
		one = restartWithSecret(t, one)
		nodetest.Await(t, "the metadata replica to open", func() bool { return one.Groups.Get(0) != nil })
		_ = one.Members.EnforceSecret(t.Context()) // fails, or finds the other member
		if !one.Cluster.IsAdoptingSecret() {
			t.Error("the secret is required, and the other member is locked out")
		}
	})
}

func TestStatusWarnsOfMissingSecret(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartWith(t, nodetest.SingleNodeConfig(t, "one"), func(n *node.Parts) { n.Config.ClusterListen = ":25672" }).AwaitReady() // the port itself stays on loopback
		if got := statusWarnings(t, n); !strings.Contains(got, "the cluster port :25672 has no secret") {
			t.Errorf("status warnings = %q, want one about the missing secret", got)
		}
		if got := n.Reporter.OwnFigures().Warnings; len(got) != 1 {
			t.Errorf("node info warnings = %q, want one", got)
		}
	})
}

func TestAllowJoinRejectsInvalidHost(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		for _, host := range []string{"", "10.0.0.7:25672", "10.0.0.0/8"} {
			if err := n.Members.AllowJoin(t.Context(), host); err == nil {
				t.Errorf("AllowJoin(%q) succeeded, want an error", host)
			}
		}
		if err := n.Members.AllowJoin(t.Context(), "192.0.2.7"); err != nil {
			t.Error(err)
		}
	})
}
