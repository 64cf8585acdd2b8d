package lifecycle

import (
	"testing"
	"time"

	"warren/fsm/meta"
	"warren/mq"
	"warren/node/nodetest"
)

func TestWhichDrainsEndWithRestart(t *testing.T) {
	for name, c := range map[string]struct {
		untilRestart []string // the option of each drain
		lasts        bool
	}{
		"until restart":       {[]string{"true"}, false},
		"repeated":            {[]string{"true", "true"}, false},
		"made lasting":        {[]string{"true", "false"}, true},
		"after a lasting one": {[]string{"false", "true"}, true},
	} {
		t.Run(name, func(t *testing.T) {
			nodetest.RunSimulated(t, func(t *testing.T) {
				nodes, _ := nodetest.StartThreeVoters(t, 1)
				n, id := nodes[0], mq.NodeID(nodes[0].Cluster.ID())
				for _, value := range c.untilRestart {
					_, err := n.RunCtl("drain", map[string]string{"until-restart": value})
					nodetest.MustSucceed(t, err)
				}
				nodetest.PassTime(t, 5*time.Second)
				if !n.Clients.Draining() {
					t.Fatal("the drain ended before the restart")
				}
				cfg := n.RestartConfig()
				n.Stop()
				n = nodetest.Start(t, cfg)
				nodetest.Await(t, "the node to be back", func() bool { return n.Reporter.CaughtUp() == nil })
				if got := nodes[1].Broker.View().InMaintenance(id); got != c.lasts {
					t.Errorf("in maintenance after the restart = %v", got)
				}
				if !c.lasts {
					nodetest.Declare(t, n.AwaitReady().Channel(), "q")
				}
			})
		})
	}
}

func TestDrainThatCommitsAfterRestartEnds(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		n.Propose(meta.BeginMaintenanceUntilRestart(mq.NodeID(n.Cluster.ID()), "of the previous process"))
		nodetest.Await(t, "the drain to end", func() bool { return n.Maintenance.Reason() == nil })
	})
}
