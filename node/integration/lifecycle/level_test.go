package lifecycle

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"warren/cluster/member"
	"warren/fsm/meta"
	"warren/node/internal/inspect"
	"warren/node/nodetest"
)

func TestJoinRejectedBelowFeatureLevel(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "a"))
		nodetest.Await(t, "the feature level to be raised", func() bool { return n.Broker.View().Level() == meta.LevelNewest })
		for _, c := range []struct {
			level    int
			admitted bool
		}{{0, false}, {meta.LevelNewest - 1, false}, {meta.LevelNewest, true}} {
			err := n.RaftMembers.Admit(t.Context(), member.Joiner{ID: "00000000000000ab", Name: "b", Level: c.level})
			var refusal *member.Refusal
			if admitted := err == nil; admitted != c.admitted || !admitted && !errors.As(err, &refusal) {
				t.Errorf("joiner with feature level %d: %v", c.level, err)
			}
		}
	})
}

// If the level were raised later, the first clients would be denied features that all nodes support.
func TestFeatureLevelRaisedBeforeFirstClient(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		levelAtStart := make(chan int, 1)
		nodetest.StartWith(t, nodetest.SingleNodeConfig(t, "a"), func(n *inspect.Parts) { n.Config.Served = func() { levelAtStart <- n.Broker.View().Level() } })
		if got := <-levelAtStart; got != meta.LevelNewest {
			t.Errorf("clients are admitted at feature level %d, want %d", got, meta.LevelNewest)
		}
	})
}

// An older build that starts on this directory must find the level, however briefly the node ran.
func TestFeatureLevelSavedBeforeFirstClient(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg, saved := nodetest.SingleNodeConfig(t, "a"), make(chan string, 1)
		cfg.Served = func() {
			b, _ := os.ReadFile(filepath.Join(cfg.DataDir, "feature_level"))
			saved <- string(b)
		}
		nodetest.Start(t, cfg)
		if got := <-saved; !strings.HasPrefix(got, fmt.Sprint(meta.LevelNewest, " ")) {
			t.Errorf("saved level = %q, want %d", got, meta.LevelNewest)
		}
	})
}

func TestDefaultUserExistsBeforeFirstClient(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		userExists := make(chan bool, 1)
		nodetest.StartWith(t, nodetest.SingleNodeConfig(t, "a"), func(n *inspect.Parts) {
			n.Config.Served = func() { userExists <- n.Broker.View().User("guest") != nil }
		})
		if !<-userExists {
			t.Error("clients are admitted before the default user exists")
		}
	})
}
