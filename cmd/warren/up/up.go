// Package up implements `warren up`, which runs a local cluster in the foreground. Package local assigns the
// ports and starts and stops the nodes.
package up

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"text/tabwriter"

	"github.com/spf13/cobra"

	"warren/cmd/warren/local"
	"warren/cmd/warren/up/demo"
)

const upHelp = `Run a cluster on this machine, for development and testing. Each node is a
separate process that listens on localhost only.

The nodes use these ports. --base-port shifts all of them.

                        node1  node2  node3
  AMQP                  5672   5673   5674
  Web UI and HTTP API   15672  15673  15674
  Metrics               15692  15693  15694
  Inter-node traffic    25672  25673  25674
  AMQPS (with --tls)    5671   5670   5669
  HTTPS (with --tls)    15671  15670  15669

With --stomp, the nodes also use these ports. --stomp=PORT shifts them.

  STOMP                 61613  61614  61615
  STOMP over WebSocket  61713  61714  61715

With --streams, the nodes also use these ports. --streams=PORT shifts them.

  Stream protocol       5552   5553   5554

Each node keeps its data and its log file, warren.log, in a subdirectory of
--data-dir. The next "warren up" reuses the data.

With --demo, a small online shop runs in the vhost "demo", with a slow consumer
and dead letters to explore in the web UI. Its clients log in as the default
user. To remove its data, run "warren ctl delete_vhost demo".

If a node exits, "warren up" prints the command that restarts it. Ctrl-C or
SIGTERM stops all nodes cleanly. A second signal kills them.`

const upExamples = `  # Run three nodes.
  warren up

  # Run three nodes with sample traffic.
  warren up --demo

  # Run six nodes in three zones, with three replicas instead of five.
  warren up --nodes 6 --zones 3 --replicas 3

  # Run a second cluster next to the first.
  warren up --nodes 5 --base-port 6672 --data-dir other-data`

// Command is `warren up`.
func Command() *cobra.Command {
	var o local.Options
	var withTLS, withDemo bool
	c := &cobra.Command{
		Use:     "up",
		Short:   "Run a local cluster for development",
		Long:    upHelp,
		Example: upExamples,
		Args:    cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			exe, err := os.Executable()
			if err != nil {
				return fmt.Errorf("cannot locate the warren executable: %w", err)
			}
			if withTLS {
				if o.TLS, err = local.NewTLS(o.DataDir); err != nil {
					return err
				}
			}
			return up(local.WithParent(c.Context()), o, withDemo, exe, c.OutOrStdout())
		},
	}
	c.Flags().SortFlags = false
	c.Flags().IntVar(&o.Nodes, "nodes", 3, "`number` of nodes")
	c.Flags().IntVar(&o.Zones, "zones", 0, "assign the nodes in turn to this `number` of zones: zone1, zone2 and so on")
	c.Flags().IntVar(&o.Replicas, "replicas", 0, "`number` of replicas of each queue in a new cluster, 3 or 5 (default 5 with five or more nodes, otherwise 3)")
	c.Flags().StringVar(&o.DataDir, "data-dir", "warren-data", "parent `directory` of the nodes' data directories")
	c.Flags().IntVar(&o.BasePort, "base-port", 5672, "AMQP `port` of the first node")
	c.Flags().StringVar(&o.LogLevel, "log-level", "info", "log `level` of the nodes: debug, info, warning, error or none")
	c.Flags().BoolVar(&withDemo, "demo", false, "also run a sample application in the vhost \"demo\"")
	c.Flags().BoolVar(&withTLS, "tls", false, "also listen with TLS, using certificates that are generated at each start")
	c.Flags().IntVar(&o.STOMPPort, "stomp", 0, "also serve STOMP, from this `port` upwards, and STOMP over WebSocket")
	c.Flags().Lookup("stomp").NoOptDefVal = "61613"
	c.Flags().IntVar(&o.StreamPort, "streams", 0, "also serve the stream protocol, from this `port` upwards")
	c.Flags().Lookup("streams").NoOptDefVal = "5552"
	return c
}

// up runs the cluster until ctx ends or no node is left.
func up(ctx context.Context, o local.Options, withDemo bool, exe string, out io.Writer) error {
	plan, err := local.Plan(o)
	if err != nil {
		return err
	}
	if err := local.CheckDataDirs(plan); err != nil {
		return err
	}
	if err := local.CheckPorts(plan); err != nil {
		return err
	}
	c, err := local.Start(plan, exe, out)
	if err != nil {
		return err
	}
	fmt.Fprintf(out, "Starting %d nodes; their logs are %s\n", len(c.Nodes), filepath.Join(o.DataDir, "node*", "warren.log"))
	if err := c.AwaitReady(ctx, out); err != nil {
		return errors.Join(err, c.Stop(out))
	}
	shop := demoCluster(plan)
	if withDemo {
		stop, err := demo.Start(ctx, shop)
		if err == nil {
			defer stop()
		} else if ctx.Err() == nil {
			return errors.Join(err, c.Stop(out))
		}
	}
	if ctx.Err() == nil {
		printNodes(out, c.Nodes, o.TLS)
		if withDemo {
			printDemo(out, c.Nodes[0], shop)
		}
	}
	return c.Watch(ctx, out)
}

// demoCluster describes the nodes to the demo, which logs in as their default user.
func demoCluster(plan []local.Node) demo.Cluster {
	setting := func(name string) string {
		return cmp.Or(os.Getenv("WARREN_"+name), os.Getenv("RABBITMQ_"+name), "guest")
	}
	c := demo.Cluster{DataDir: plan[0].DataDir, User: setting("DEFAULT_USER"), Password: setting("DEFAULT_PASS")}
	for _, n := range plan {
		c.AMQP = append(c.AMQP, n.AMQP)
	}
	return c
}

func printDemo(out io.Writer, first *local.Process, shop demo.Cluster) {
	login := shop.User
	if shop.Password == "guest" { // any other password is a secret
		login += ` with the password "guest"`
	}
	fmt.Fprintf(out, "\nThe demo shop is running. Open this address, and log in as %s:\n\n  %s/#/?vhost=%s\n\n", login, first.URL(), demo.VHost)
}

func printNodes(out io.Writer, nodes []*local.Process, tlsFiles *local.TLS) {
	w := tabwriter.NewWriter(out, 0, 0, 2, ' ', 0)
	fmt.Fprintln(w, "\nNODE\tAMQP\tWEB UI\tPID\tDATA")
	for _, n := range nodes {
		fmt.Fprintf(w, "%s\tamqp://%s\t%s\t%d\t%s\n", n.Name, n.AMQP, n.URL(), n.Pid(), n.DataDir)
	}
	if tlsFiles != nil {
		fmt.Fprintln(w, "\nTLS\t\t\t\t")
		for _, n := range nodes {
			fmt.Fprintf(w, "%s\tamqps://%s\thttps://%s\t\t\n", n.Name, n.AMQPS, n.HTTPS)
		}
	}
	if nodes[0].Stream != "" {
		fmt.Fprintln(w, "\nNODE\tSTREAM PROTOCOL")
		for _, n := range nodes {
			fmt.Fprintf(w, "%s\trabbitmq-stream://%s\n", n.Name, n.Stream)
		}
	}
	if nodes[0].STOMP != "" {
		fmt.Fprintln(w, "\nNODE\tSTOMP\tSTOMP OVER WEBSOCKET")
		for _, n := range nodes {
			fmt.Fprintf(w, "%s\t%s\tws://%s/ws\n", n.Name, n.STOMP, n.WebSTOMP)
		}
	}
	w.Flush()
	if tlsFiles != nil {
		fmt.Fprintf(out, "\nCA certificate:      %s\nClient certificate:  %s\nClient key:          %s\n"+
			"The client certificate authenticates the user guest (EXTERNAL mechanism).\n",
			tlsFiles.CA, tlsFiles.Client.CertFile, tlsFiles.Client.KeyFile)
	}
	fmt.Fprintln(out, "\nThe cluster is ready. Any node serves any queue. Ctrl-C stops all nodes.")
}
