package local

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"slices"
	"strconv"
	"sync"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"warren/management/api"
)

const statusAction = "status"

const statusHelp = `Show the state and the addresses of each node. The states are:

  ready      it serves clients
  passive    it works, but refuses clients because its cluster is not the primary
  not ready  it runs, but is starting, lacks a majority or does not respond
  frozen     "warren local freeze" has suspended it
  stopped    it has shut down cleanly
  exited     it has crashed or was killed

The exit code is 0 if "warren up" is running, whatever the states of its nodes.`

// nodeStatus describes a node. Programs parse it, so fields may only be added.
type nodeStatus struct {
	Name    string `json:"name"`
	State   string `json:"state"`
	Reason  string `json:"reason,omitempty"`
	PID     int    `json:"pid,omitempty"` // 0 unless the process exists
	AMQP    string `json:"amqp_address"`
	HTTPURL string `json:"http_url"`
}

// status describes all nodes. It does not wait for Watch, so it also works during a start or a restart.
func (c *Cluster) status(ctx context.Context) []nodeStatus {
	c.nodesMu.Lock()
	nodes := slices.Clone(c.Nodes)
	c.nodesMu.Unlock()

	all := make([]nodeStatus, len(nodes))
	var probes sync.WaitGroup
	for i, n := range nodes {
		probes.Go(func() { all[i] = n.status(ctx) })
	}
	probes.Wait()
	return all
}

func (n *Process) status(ctx context.Context) nodeStatus {
	s := nodeStatus{Name: n.Name, AMQP: n.AMQP, HTTPURL: n.URL()}
	if n.hasExited() {
		s.State = "stopped"
		if n.err != nil {
			s.State, s.Reason = "exited", n.err.Error()
		}
		return s
	}
	s.PID = n.Pid()
	if n.frozen.Load() {
		s.State = "frozen"
		return s
	}
	switch err := probeReadiness(ctx, n); {
	case err == nil:
		s.State = "ready"
	case api.ReadinessOf(err) == api.CodePassive:
		s.State = "passive"
	default:
		s.State, s.Reason = "not ready", err.Error()
	}
	return s
}

// statusCommand is `warren local status`. dir returns the cluster's directory.
func statusCommand(dir func() string) *cobra.Command {
	c := &cobra.Command{Use: statusAction, Short: "Show the state and the addresses of each node", Long: statusHelp, Args: cobra.NoArgs}
	asJSON := c.Flags().Bool("json", false, "print the nodes as a JSON array")
	c.RunE = func(c *cobra.Command, _ []string) error {
		response, err := send(c.Context(), dir(), request{Action: statusAction})
		if err != nil {
			return err
		}
		var nodes []nodeStatus
		if err := json.Unmarshal(response, &nodes); err != nil {
			return fmt.Errorf("malformed response of \"warren up\": %w", err)
		}
		if *asJSON {
			return json.NewEncoder(c.OutOrStdout()).Encode(nodes)
		}
		return printStatus(c.OutOrStdout(), nodes)
	}
	return c
}

func printStatus(out io.Writer, nodes []nodeStatus) error {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "NODE\tAMQP\tWEB UI\tPID\tSTATE")
	for _, n := range nodes {
		pid, state := "-", n.State
		if n.PID != 0 {
			pid = strconv.Itoa(n.PID)
		}
		if n.Reason != "" {
			state += " (" + n.Reason + ")"
		}
		fmt.Fprintf(w, "%s\tamqp://%s\t%s\t%s\t%s\n", n.Name, n.AMQP, n.HTTPURL, pid, state)
	}
	return w.Flush()
}
