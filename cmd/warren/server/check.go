package server

import (
	"errors"
	"fmt"
	"net"
	"os"

	"github.com/spf13/cobra"

	"warren/cmd/warren/config"
	"warren/cmd/warren/rollout"
	"warren/node"
	"warren/node/settings"
)

const rolloutFlag = "rollout"

var errRolloutWithoutCheck = errors.New("--rollout is a part of the check: add --check")

// check implements --check.
func check(c *cobra.Command, cfg settings.Config) error {
	advice, err := node.Check(cfg)
	if err != nil {
		return err
	}
	if os.Getenv("MAINPID") != "" { // systemd runs the check for a reload, and the settings would fill the journal
		return nil
	}

	if c.Flags().Changed(rolloutFlag) {
		reason, err := checkRollout(c, &cfg)
		if err != nil {
			return err
		}
		advice = append(advice, "the rollout may begin: "+reason)
	}

	cfg.Advice = append(cfg.Advice, advice...)
	return config.Print(c.OutOrStdout(), &cfg)
}

func checkRollout(c *cobra.Command, cfg *settings.Config) (reason string, err error) {
	probes, err := c.Flags().GetStringSlice(rolloutFlag)
	if err != nil {
		return "", err
	}
	for _, address := range probes {
		if _, _, err := net.SplitHostPort(address); err != nil {
			return "", fmt.Errorf("--rollout needs the HOST:PORT of each pod: %w", err)
		}
	}

	plan := rollout.Plan{Probes: probes, Join: cfg.Join, Secret: cfg.Secret}
	reason, err = plan.Check(c.Context(), rollout.Patience)
	if err != nil {
		return "", fmt.Errorf("the upgrade could stop queues: %w. Repair the cluster first, or set the chart's value forceUpgrade; "+
			"see docs/operate/kubernetes.md#a-pod-is-down", err)
	}
	return reason, nil
}
