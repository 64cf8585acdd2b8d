// Package up implements `warren up`, which runs a local cluster in the foreground. Package local assigns the
// ports and starts and stops the nodes.
package up

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strconv"

	"github.com/spf13/cobra"

	"warren/cmd/warren/local"
	"warren/cmd/warren/up/demo"
	"warren/internal/process"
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

With --mqtt, the nodes also use these ports. --mqtt=PORT shifts the first row.
The second row follows the ports of the web UI.

  MQTT                  1883   1884   1885
  MQTT over WebSocket   15675  15676  15677

With --streams, the nodes also use these ports. --streams=PORT shifts them.

  Stream protocol       5552   5553   5554

Each node keeps its data and its log file, warren.log, in a subdirectory of
--data-dir. The next "warren up" reuses the data.

With --demo, a small online shop runs in the vhost "demo", with a slow consumer
and dead letters to explore in the web UI. Its clients log in as the default
user. To remove its data, run "warren ctl delete_vhost demo".

With --standby, a second cluster follows the first as a warm standby. Its ports
are 200 higher, and its directory is "standby" in that of the first. AMQP_URLS
then lists the nodes of both clusters.

If a node exits, "warren up" prints the command that restarts it. Ctrl-C or
SIGTERM stops all nodes cleanly. A second signal kills them. To list, kill,
freeze or restart a node, use "warren local".

With --temp, the cluster uses free ports and a temporary directory, so that many
can run at once. Each node assumes 512 MiB of memory (WARREN_TOTAL_MEMORY) and
reserves no disk ballast. The cluster and its data are removed when "warren up"
ends, or the process that started it.

With a command after --, the cluster runs until the command exits. "warren up"
then exits with the command's status, or with 128 plus the number of the signal
that ended it. The command gets these variables:

  AMQP_URL         the URL of node1
  AMQP_URLS        the URLs of all nodes, separated by commas
  WARREN_DATA_DIR  the cluster's directory, for "warren local" and "warren ctl"
  WARREN_BINARY    the path of this program`

const upExamples = `  # Run three nodes.
  warren up

  # Run three nodes with sample traffic.
  warren up --demo

  # Run tests against a new cluster.
  warren up --temp -- pytest

  # Run one temporary node, and print its addresses for a program.
  warren up --temp --nodes 1 --json

  # Run six nodes in three zones, with three replicas instead of five.
  warren up --nodes 6 --zones 3 --replicas 3

  # Run a second cluster next to the first.
  warren up --nodes 5 --base-port 6672 --data-dir other-data`

// The default ports of --stomp, --mqtt and --streams.
const (
	stompPort  = 61613
	mqttPort   = 1883
	streamPort = 5552
)

// options are the flags and arguments of `warren up`.
type options struct {
	local.Options
	demo, json, standby bool
	command             []string
}

// Command is `warren up`.
func Command() *cobra.Command {
	var o options
	c := &cobra.Command{
		Use:     "up [flags] [-- COMMAND [ARGUMENT...]]",
		Short:   "Run a local cluster for development and tests",
		Long:    upHelp,
		Example: upExamples,
		RunE: func(c *cobra.Command, args []string) error {
			o.command, o.Small = args, o.Temp
			if err := o.check(c); err != nil {
				return err
			}
			exe, err := os.Executable()
			if err != nil {
				return fmt.Errorf("cannot locate the warren executable: %w", err)
			}
			return up(c.Context(), o, exe, c.OutOrStdout(), c.ErrOrStderr())
		},
	}
	c.Flags().SortFlags = false
	c.Flags().IntVar(&o.Nodes, "nodes", 3, "`number` of nodes")
	c.Flags().BoolVar(&o.Temp, "temp", false, "use free ports and a temporary directory, and remove the data at the end")
	c.Flags().BoolVar(&o.json, "json", false, "print the addresses as one line of JSON when the cluster is ready, and all else to standard error")
	c.Flags().IntVar(&o.Zones, "zones", 0, "assign the nodes in turn to this `number` of zones: zone1, zone2 and so on")
	c.Flags().IntVar(&o.Replicas, "replicas", 0, "`number` of replicas of each queue in a new cluster, 3 or 5 (default 5 with five or more nodes, otherwise 3)")
	c.Flags().StringVar(&o.DataDir, "data-dir", local.DefaultDataDir, "parent `directory` of the nodes' data directories")
	c.Flags().IntVar(&o.BasePort, "base-port", 5672, "AMQP `port` of the first node")
	c.Flags().StringVar(&o.LogLevel, "log-level", "info", "log `level` of the nodes: debug, info, warning, error or none")
	c.Flags().BoolVar(&o.demo, "demo", false, "also run a sample application in the vhost \"demo\"")
	c.Flags().BoolVar(&o.standby, "standby", false, "also run a second cluster as a warm standby")
	c.Flags().BoolVar(&o.TLS, "tls", false, "also listen with TLS, using certificates that are generated at each start")
	c.Flags().IntVar(&o.STOMPPort, "stomp", 0, "also serve STOMP, from this `port` upwards, and STOMP over WebSocket")
	c.Flags().Lookup("stomp").NoOptDefVal = strconv.Itoa(stompPort)
	c.Flags().IntVar(&o.MQTTPort, "mqtt", 0, "also serve MQTT, from this `port` upwards, and MQTT over WebSocket")
	c.Flags().Lookup("mqtt").NoOptDefVal = strconv.Itoa(mqttPort)
	c.Flags().IntVar(&o.StreamPort, "streams", 0, "also serve the stream protocol, from this `port` upwards")
	c.Flags().Lookup("streams").NoOptDefVal = strconv.Itoa(streamPort)
	return c
}

// check rejects flags and arguments that contradict each other.
func (o options) check(c *cobra.Command) error {
	switch dash := c.ArgsLenAtDash(); {
	case len(o.command) > 0 && dash != 0:
		return fmt.Errorf("unexpected argument %q. To run a command, put -- before it", o.command[0])
	case len(o.command) == 0 && dash == 0:
		return errors.New("no command follows --")
	case len(o.command) > 0 && o.json:
		return errors.New("--json cannot be used with a command, which owns the standard output. The command finds the addresses in AMQP_URLS")
	case !o.Temp:
		return nil
	case c.Flags().Changed("data-dir"):
		return errors.New("--temp cannot be used with --data-dir. To choose where the temporary directory is created, set TMPDIR")
	case c.Flags().Changed("base-port"), o.STOMPPort != 0 && o.STOMPPort != stompPort, o.MQTTPort != 0 && o.MQTTPort != mqttPort, o.StreamPort != 0 && o.StreamPort != streamPort:
		return errors.New("--temp chooses free ports: remove --base-port, and give --stomp, --mqtt and --streams without a port")
	}
	return nil
}

// up runs the cluster until ctx ends, no node is left, or the command exits.
func up(ctx context.Context, o options, exe string, stdout, stderr io.Writer) (err error) {
	messages, progress := stdout, stdout
	if o.json || len(o.command) > 0 {
		messages, progress = stderr, io.Discard
	}
	var command *command
	if len(o.command) == 0 {
		ctx = local.WithParent(ctx) // reads the standard input, which otherwise belongs to the command
	} else if command, err = findCommand(o.command); err != nil {
		return err
	} else {
		defer command.close()
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	orphaned := make(chan struct{})
	if parent := os.Getppid(); o.Temp {
		watchCtx, stopWatching := context.WithCancel(context.WithoutCancel(ctx))
		defer stopWatching()
		go func() {
			if process.AwaitOrphaned(watchCtx, parent) {
				close(orphaned)
				cancel()
			}
		}()
	}

	clusters, err := startSites(o, exe)
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, clusters.stop(progress)) }()
	for _, c := range clusters {
		fmt.Fprintf(progress, "Starting %d nodes; their logs are %s\n", len(c.Nodes), filepath.Join(c.Dir, "node*", "warren.log"))
	}
	if err := clusters.awaitReady(ctx, messages); err != nil {
		return err
	}
	shop := demoCluster(clusters.primaryFirst(ctx))
	if o.demo {
		stop, err := demo.Start(ctx, shop)
		if err == nil {
			defer stop()
		} else if ctx.Err() == nil {
			return err
		}
	}
	switch {
	case command != nil:
		return command.run(ctx, clusters, exe, orphaned, messages)
	case ctx.Err() != nil:
	case o.json:
		if err := printJSON(stdout, clusters); err != nil {
			return err
		}
	default:
		clusters.print(ctx, stdout)
		if o.demo {
			printDemo(stdout, clusters.primaryFirst(ctx)[0].Nodes[0], shop)
		}
	}
	if err := clusters.watch(ctx, messages); err != nil {
		return err
	}
	if !o.Temp {
		fmt.Fprintln(progress, "\nStopping all nodes. Press Ctrl-C again to kill them.")
	}
	return nil
}

// demoCluster describes the nodes to the demo, which logs in as their default user.
func demoCluster(clusters sites) demo.Cluster {
	shop := demo.Cluster{DataDir: clusters[0].Nodes[0].DataDir}
	shop.User, shop.Password = defaultLogin()
	for _, c := range clusters {
		for _, n := range c.Nodes {
			shop.AMQP = append(shop.AMQP, n.AMQP)
		}
	}
	return shop
}
