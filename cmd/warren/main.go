// Command warren is Warren's single binary. It runs a node (server, service) or a local cluster (up, local), manages
// a cluster (ctl, restore, migrate, recover) and runs load tests (bench).
// It also passes messages to and from pipes (publish, consume).
//
// Each subcommand is a package below this one, and this package only dispatches to them. Only those packages
// read flags, configuration files and the environment.
package main

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/signal"
	"path/filepath"
	"strings"
	"syscall"

	"github.com/spf13/cobra"

	"warren/cmd/warren/admin"
	"warren/cmd/warren/bench"
	"warren/cmd/warren/container"
	"warren/cmd/warren/ctl"
	"warren/cmd/warren/curl"
	"warren/cmd/warren/local"
	"warren/cmd/warren/migrate"
	"warren/cmd/warren/pipe"
	"warren/cmd/warren/recover"
	"warren/cmd/warren/server"
	"warren/cmd/warren/service"
	"warren/cmd/warren/typedflag"
	"warren/cmd/warren/up"
	"warren/internal/safetext"
	"warren/management/client"
)

func main() {
	// The first signal cancels the context, which requests a clean stop. The default handlers are then
	// restored, so a second signal terminates the process.
	ctx, stop := signal.NotifyContext(context.Background(), os.Interrupt, syscall.SIGTERM)
	context.AfterFunc(ctx, stop)
	err := commandFor(os.Args[0]).ExecuteContext(ctx)
	var exit *client.Error
	switch {
	case errors.As(err, &exit):
		if exit.Text != "" {
			fmt.Fprintln(os.Stderr, safetext.Message(exit.Text))
		}
		os.Exit(exit.Exit)
	case err != nil:
		fmt.Fprintln(os.Stderr, "warren:", safetext.Message(err.Error()))
		os.Exit(1)
	}
}

// commandFor selects the command by the name under which the binary was invoked. File system links provide
// the names of RabbitMQ's commands and, in the container image, rabbitmqadmin and curl.
func commandFor(path string) *cobra.Command {
	switch name := strings.TrimSuffix(filepath.Base(path), ".exe"); name {
	case "rabbitmqctl", "rabbitmq-diagnostics", "rabbitmq-queues", "rabbitmq-streams", "rabbitmq-upgrade":
		return container.Client(ctl.Command(name))
	case "rabbitmq-plugins":
		return ctl.Plugins(name)
	case "rabbitmq-server":
		return container.RabbitMQServer(server.Command(), os.Args[1:])
	case "rabbitmqadmin":
		return admin.Command()
	case "curl":
		return curl.Command()
	}
	return rootCommand()
}

func rootCommand() *cobra.Command {
	root := &cobra.Command{
		Use:   "warren",
		Short: "A message broker for AMQP, MQTT, STOMP and streams, replicated with Raft and compatible with RabbitMQ clients",
		Long: `Warren is a message broker in a single binary. It speaks AMQP 0-9-1, AMQP 1.0,
MQTT, STOMP and the RabbitMQ stream protocol.

RabbitMQ clients can connect to any node of a cluster. Every durable queue is
replicated with Raft: a persistent message is confirmed once a majority of
replicas have it on disk.`,
		Example: `  # Run a three-node cluster on this machine.
  warren up --nodes 3

  # Show the cluster's nodes, Raft groups and queues.
  warren ctl status

  # List the administration commands.
  warren ctl help`,
		SilenceUsage:  true,
		SilenceErrors: true,
	}
	root.SetFlagErrorFunc(flagError)
	root.AddCommand(container.Server(server.Command()), service.Command(), up.Command(), local.Command(), container.Client(ctl.Command("ctl")),
		container.Client(ctl.Restore()), migrate.Command(container.Client), recover.Command(), bench.Command(), completionCommand(root), versionCommand())
	root.AddCommand(pipe.Publish(), pipe.Consume())
	rejectUnknown(root)
	addVersionFlag(root)
	typedflag.AdaptAll(root)
	return root
}
