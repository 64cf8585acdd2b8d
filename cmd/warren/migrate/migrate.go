// Package migrate is `warren migrate`. It sends requests to a node, which runs the migration, and
// prints the responses.
package migrate

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"os"
	"time"

	"github.com/spf13/cobra"

	"warren/cmd/warren/ctl"
	"warren/internal/safetext"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
)

const (
	passwordVariable = "RABBITMQ_PASSWORD"
	// requestTimeout is longer than the node's own timeout for a request.
	requestTimeout = 6 * time.Minute
)

// options are the flags of all subcommands.
type options struct {
	nodes client.Nodes
	json  bool
}

// Command returns `warren migrate`. prepare is applied to each subcommand.
func Command(prepare func(*cobra.Command) *cobra.Command) *cobra.Command {
	c := &cobra.Command{
		Use:   "migrate",
		Short: "Move from RabbitMQ to Warren while both brokers run",
		Long: `Copies RabbitMQ's definitions, and links each durable queue. A link carries the
queue's messages to its side: the broker where its consumers are. Publishers and
consumers can then move in any order. Streams are copied. The cluster runs the
migration, so it continues after this command returns. RabbitMQ needs its
management plugin.`,
		Example: `  warren migrate plan http://admin@rabbit1:15672
  warren migrate start http://admin@rabbit1:15672
  warren migrate status
  warren migrate switch
  warren migrate finish`,
	}
	o := &options{}
	f := c.PersistentFlags()
	f.StringVarP(&o.nodes.Wanted, "node", "n", "", "name of a Warren node, or `HOST:PORT` of any node's HTTP API (WARREN_NODE)")
	f.StringVar(&o.nodes.DataDir, "data-dir", "", "data `directory` of a local Warren node (WARREN_DATA_DIR; default warren-data)")
	f.StringVar(&o.nodes.User, "user", "", "Warren administrator's `name`, if the data directory is not readable (WARREN_USER)")
	f.StringVar(&o.nodes.Password, "password", "", "`password` for --user (WARREN_PASSWORD)")
	f.BoolVar(&o.json, "json", false, "print the node's response as JSON")
	for _, sub := range []*cobra.Command{
		o.sourceCommand("plan", "Show the backlog, disk space, clients and obstacles, and change nothing", o.runPlan),
		o.sourceCommand("start", "Import RabbitMQ's definitions and link its durable queues", o.runStart),
		{Use: "status", Short: "Show each queue's side, backlog, time left and possible duplicates", Args: cobra.NoArgs, RunE: o.runStatus},
		o.selectionCommand("switch", "Carry the messages of the named queues, or of all, to Warren"),
		o.selectionCommand("back", "Create new definitions in RabbitMQ, and carry the messages of the named queues, or of all, there"),
		o.finishCommand(),
		{Use: "abandon", Short: "End the migration, and leave all messages where they are", Args: cobra.NoArgs, RunE: o.runAbandon},
	} {
		c.AddCommand(prepare(sub))
	}
	return c
}

func (o *options) sourceCommand(name, short string, run func(*cobra.Command, api.MigrationSource) error) *cobra.Command {
	var flags api.MigrationSource
	c := &cobra.Command{
		Use: name + " URL...", Short: short, Args: cobra.MinimumNArgs(1),
		Long: short + `.

URL is RabbitMQ's management API with an administrator's name, as Warren's nodes
reach it: http://admin@rabbit1:15672. Give one URL for each RabbitMQ node.
The password is read from ` + passwordVariable + `, or else from standard input.`,
		RunE: func(c *cobra.Command, urls []string) error {
			source, err := parseSource(urls, flags)
			if source.Password = cmp.Or(source.Password, os.Getenv(passwordVariable)); err == nil && source.Password == "" {
				source.Password, err = ctl.ReadPassword(c.Context(), c.InOrStdin())
			}
			if err != nil {
				return err
			}
			return run(c, source)
		},
	}
	c.Flags().StringArrayVar(&flags.AMQP, "amqp", nil, "RabbitMQ's AMQP `URI` without a login, repeatable (default: each URL's host, with the port that it reports)")
	c.Flags().StringArrayVarP(&flags.VHosts, "vhost", "p", nil, "migrate only this `vhost`, repeatable (default: all)")
	c.Flags().StringArrayVar(&flags.Exclude, "exclude", nil, "copy only the definition of this `queue`: a name, or a regular expression for whole names; repeatable")
	c.Flags().BoolVar(&flags.AcceptRisk, "accept-risk", false, "accept the risks that the plan names")
	return c
}

// parseSource adds the URLs and their login to source. Errors do not quote the URLs, which may hold a password.
func parseSource(urls []string, source api.MigrationSource) (api.MigrationSource, error) {
	for _, text := range urls {
		u, err := url.Parse(text)
		if err != nil || u.Host == "" {
			return source, client.Fail(api.ExitUsage, "a URL is malformed: write it like http://admin@rabbit1:15672")
		}
		if password, _ := u.User.Password(); source.User == "" {
			source.User, source.Password = u.User.Username(), password
		}
		u.User = nil
		source.URLs = append(source.URLs, u.String())
	}
	if source.User == "" {
		return source, client.Fail(api.ExitUsage, "name a RabbitMQ administrator in the URL, as in http://admin@rabbit1:15672")
	}
	return source, nil
}

func (o *options) selectionCommand(name, short string) *cobra.Command {
	var selection api.MigrationSelection
	c := &cobra.Command{Use: name + " [QUEUE...]", Short: short, RunE: func(c *cobra.Command, queues []string) error {
		if selection.Queues = queues; len(queues) > 0 {
			selection.VHost = cmp.Or(selection.VHost, "/")
		}
		return o.runAction(c, name, selection)
	}}
	c.Flags().StringVarP(&selection.VHost, "vhost", "p", "", "`vhost` of the queues (default / for named queues, otherwise all vhosts)")
	c.Flags().BoolVar(&selection.AcceptRisk, "accept-risk", false, "accept the risks that this command names for these queues")
	return c
}

func (o *options) finishCommand() *cobra.Command {
	var finish api.MigrationFinish
	c := &cobra.Command{
		Use: "finish", Short: "End the migration once RabbitMQ has no clients or messages, and start shovels and federation", Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error { return o.runAction(c, "finish", finish) },
	}
	c.Flags().BoolVar(&finish.AcceptRisk, "accept-risk", false, "finish although RabbitMQ has clients, or messages outside the linked queues")
	return c
}

func (o *options) runAbandon(c *cobra.Command, _ []string) error {
	return o.runAction(c, "abandon", struct{}{})
}

func (o *options) runPlan(c *cobra.Command, source api.MigrationSource) error {
	plan, err := sendRequest(o, c, "plan", source, printPlan)
	for _, obstacle := range plan.Obstacles {
		if obstacle.Blocking && !obstacle.Risk {
			return client.Fail(api.ExitUnavailable, "the migration cannot start: remove the blocking obstacles, or leave out their queues with --exclude or --vhost")
		} else if obstacle.Blocking {
			err = client.Fail(api.ExitUnavailable, "the migration cannot start: remove the risks, or add --accept-risk")
		}
	}
	return err
}

func (o *options) runStart(c *cobra.Command, source api.MigrationSource) error {
	return o.runAction(c, "start", source)
}

func (o *options) runStatus(c *cobra.Command, _ []string) error {
	_, err := sendRequest(o, c, "", nil, printStatus)
	return err
}

func (o *options) runAction(c *cobra.Command, action string, body any) error {
	_, err := sendRequest(o, c, action, body, func(w io.Writer, result api.MigrationResult) {
		for _, note := range result.Notes {
			fmt.Fprintln(w, note)
		}
	})
	return err
}

// sendRequest sends an action to a node, or requests the status if action is empty, and prints the response.
func sendRequest[Result any](o *options, c *cobra.Command, action string, body any, show func(io.Writer, Result)) (result Result, err error) {
	ctx, cancel := context.WithTimeout(c.Context(), requestTimeout)
	defer cancel()
	nodes := ctl.WithDefaultDataDir(client.Nodes{
		Wanted: cmp.Or(o.nodes.Wanted, os.Getenv("WARREN_NODE")), DataDir: cmp.Or(o.nodes.DataDir, os.Getenv("WARREN_DATA_DIR")),
		User: cmp.Or(o.nodes.User, os.Getenv("WARREN_USER")), Password: cmp.Or(o.nodes.Password, os.Getenv("WARREN_PASSWORD")),
	})
	nodes = ctl.ResolveForCluster(ctx, nodes)
	var response []byte
	if action == "" {
		response, err = nodes.Get(ctx, api.MigrationPath)
	} else if err = command.CheckNodeVersion(ctx, nodes); err == nil {
		text, _ := json.Marshal(body) // cannot fail: body contains only strings and booleans
		response, err = nodes.Upload(ctx, api.MigrationPath+"/"+action, text)
	}
	if err != nil {
		return result, err
	}
	if err := json.Unmarshal(response, &result); err != nil {
		return result, client.Fail(api.ExitSoftware, "the node's response is malformed: %v", err)
	}
	out := safetext.Writer{To: c.OutOrStdout()}
	if o.json {
		_, err = out.Write(response)
	} else {
		show(out, result)
	}
	return result, err
}
