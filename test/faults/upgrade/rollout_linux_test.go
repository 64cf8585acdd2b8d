package upgrade

import (
	"fmt"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warren/cmd/warren/rollout"
	"warren/test/harness"
)

const rolloutSecret = "0123456789abcdef"

// startPods starts three nodes with the names of pods. The plan's join list has only the second.
func startPods(t *testing.T, exe string) (*harness.Cluster, rollout.Plan) {
	cluster := harness.New(t, 3)
	plan := rollout.Plan{Join: []string{cluster.Node(2).Cluster()}, Secret: []byte(rolloutSecret)}
	for i := range 3 {
		node := cluster.Node(i + 1)
		node.SetExe(exe)
		node.Env("WARREN_SECRET=" + rolloutSecret)
		node.Flags("--name", fmt.Sprintf("warren@warren-%d", i))
		node.Start()
		plan.Probes = append(plan.Probes, strings.TrimPrefix(node.HTTP(), "http://"))
	}
	cluster.WaitReady()
	return cluster, plan
}

// awaitVerdict waits for a result that begins with "accepted: " or "refused: ", and matches pattern.
func awaitVerdict(t *testing.T, plan rollout.Plan, pattern string) {
	t.Helper()
	var verdict string
	harness.Await(t, pattern, func() bool {
		reason, err := plan.Check(t.Context(), 0)
		verdict = "accepted: " + reason
		if err != nil {
			verdict = "refused: " + err.Error()
		}
		return regexp.MustCompile(pattern).MatchString(verdict)
	}, func() string { return verdict })
}

func TestRolloutTakesNoSecondNodeDown(t *testing.T) {
	const healthy = "accepted: all nodes are up"
	cluster, plan := startPods(t, binaryOf(t, harness.BaseRevision(t)))
	awaitVerdict(t, plan, healthy)

	cluster.Node(1).Kill()
	awaitVerdict(t, plan, "refused: .*0 is down")
	withNewSecret := plan
	withNewSecret.Secret = []byte("fedcba9876543210")
	awaitVerdict(t, withNewSecret, "refused: pod 0 is down")

	cluster.Node(1).Start()
	awaitVerdict(t, plan, healthy)
	status, err := cluster.Status(2)
	if err != nil || len(status.Members) != 3 {
		t.Errorf("members after the checks: %v, %v", status.Members, err)
	}

	cluster.Node(3).Kill()
	awaitVerdict(t, plan, "accepted: .*pods above it")

	cluster.Node(1).Kill()
	awaitVerdict(t, plan, "accepted: no pod is ready")
}

func TestRolloutNeedsASpareNode(t *testing.T) {
	cluster, plan := startPods(t, harness.Binary(t))
	awaitVerdict(t, plan, "accepted: all nodes are up")

	// Its pod runs again, but without the replicas.
	lost := cluster.Node(1)
	lost.Kill()
	if err := os.RemoveAll(lost.Dir()); err != nil {
		t.Fatal(err)
	}
	lost.Start()
	awaitVerdict(t, plan, "refused: .*lose their majority")

	scaledUp := plan
	scaledUp.Probes = append(slices.Clone(plan.Probes), "127.0.0.1:1", "127.0.0.1:1")
	awaitVerdict(t, scaledUp, "refused: .*lose their majority")
}

func TestRolloutOfAStandby(t *testing.T) {
	primary := harness.Start(t, 3)
	standby, plan := startPods(t, harness.Binary(t))
	standby.Follow(primary, primary.HTTPAddresses())
	awaitVerdict(t, plan, "accepted: all nodes are up")

	standby.Node(1).Kill()
	awaitVerdict(t, plan, "refused: warren@warren-0 is down")
}
