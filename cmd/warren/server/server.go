// Package server implements `warren server`. It runs one node in this process, and sets up logging, signal
// handling and the tuning of the Go runtime. Package config loads the settings.
package server

import (
	"context"
	"fmt"
	"log/slog"
	"os"
	"runtime"
	"runtime/debug"

	"github.com/spf13/cobra"

	"warren/cmd/warren/config"
	"warren/cmd/warren/local"
	"warren/cmd/warren/service"
	"warren/node"
	"warren/node/settings"
)

const serverHelp = `Run one node in the foreground. Ctrl-C or SIGTERM stops it: the node transfers
leadership of its Raft groups to other nodes and then exits. SIGHUP reloads the
configuration.

Without --join, a new node forms a single-node cluster on RabbitMQ's default
ports. Give all nodes of a cluster the same secret with --secret-file. Without a
secret, a node accepts cluster connections only from localhost, current members,
the hosts in its --join list, and hosts allowed with "warren ctl allow_join".

Every flag except --check and --rollout has an environment variable: for example,
--data-dir is WARREN_DATA_DIR. Flags override variables, which override the
configuration file. The file uses the syntax of rabbitmq.conf. A listen address is
HOST:PORT. To listen on all interfaces, give only the port.

A new cluster takes its first user and virtual host from RABBITMQ_DEFAULT_USER,
RABBITMQ_DEFAULT_PASS and RABBITMQ_DEFAULT_VHOST (default: guest, guest and /).

See docs/operate/clustering.md and docs/reference/configuration.md.`

const serverExamples = `  # Run a single node.
  warren server

  # Bootstrap a three-node cluster. Run this on the hosts a, b and c, in any order.
  warren server --secret-file secret --bootstrap-expect 3 --join a:25672,b:25672,c:25672

  # Add a node to a running cluster.
  warren server --secret-file secret --join a:25672

  # Validate a configuration, including the TLS files and definitions that the node would load.
  warren server --config warren.conf --check`

// Command is `warren server`.
func Command() *cobra.Command {
	c := &cobra.Command{
		Use:        "server",
		Short:      "Run one node",
		Long:       serverHelp,
		Example:    serverExamples,
		SuggestFor: []string{"start", "run"},
		Args:       rejectArguments,
		RunE: func(c *cobra.Command, _ []string) error {
			return service.Run(c.Context(), func(ctx context.Context) error { return serve(ctx, c) })
		},
	}
	config.AddFlags(c.Flags())
	c.Flags().StringSlice(rolloutFlag, nil, "with --check, fail unless Kubernetes can safely replace the pods with these metrics `addresses`, from pod 0 on")
	return c
}

// rejectArguments returns an error for any positional argument, which is most likely a configuration file.
func rejectArguments(_ *cobra.Command, args []string) error {
	if len(args) == 0 {
		return nil
	}
	return fmt.Errorf("unexpected argument %q. To read a configuration file, run \"warren server --config FILE\"", args[0])
}

// packageConfig is the file that the packages install. Their systemd unit passes it with --config.
const packageConfig = "/etc/warren/warren.conf"

// warnIgnoredConfig warns if the file at path exists and the node was given no configuration. The image
// sets WARREN_CONFIG to a file that need not exist.
func warnIgnoredConfig(cfg *settings.Config, path string, getenv func(string) string) {
	if _, err := os.Stat(path); err == nil && len(cfg.ConfigFiles) == 0 && getenv("WARREN_CONFIG") == "" {
		cfg.Advice = append(cfg.Advice, fmt.Sprintf("%s exists but is not read: to use it, start the node with --config %[1]s", path))
	}
}

// serve runs the node that the command line configures, until ctx ends.
func serve(ctx context.Context, c *cobra.Command) error {
	ctx, stop := context.WithCancel(local.WithParent(ctx))
	defer stop()
	flags := configFlags(c.Flags(), "/proc", os.Getenv("MAINPID"))
	load := func() (settings.Config, error) { return config.Load(flags, os.Getenv) }
	cfg, err := load()
	if err != nil {
		return err
	}
	warnIgnoredConfig(&cfg, packageConfig, os.Getenv)
	if isCheck, _ := c.Flags().GetBool("check"); isCheck {
		return check(c, cfg)
	}
	if c.Flags().Changed(rolloutFlag) {
		return errRolloutWithoutCheck
	}
	surviveClosedPipes()
	out := newLogOutputSet(c.OutOrStdout(), c.ErrOrStderr())
	defer out.pipes.Flush()
	if err := out.open(&cfg); err != nil {
		return err
	}
	cfg.Audit, cfg.LogPipes = &out.audit, &out.pipes
	go trimHeap(ctx) // ends with the process's context
	sampler := newScarcitySampler("/proc/self/task")
	cfg.CPUScarcity = sampler.scarcity
	go watchLoad(ctx, sampler)
	if os.Getenv("GOGC") == "" {
		go paceCollector(ctx)
	}
	if os.Getenv("GOMEMLIMIT") == "" {
		limiter := &memoryLimiter{}
		cfg.HoldMemory = func(bytes uint64) { limiter.setTarget(bytes, cfg.TotalMemory()) }
		go limiter.run(ctx)
	}
	cfg.FreeMemory = debug.FreeOSMemory
	if cfg.PprofListen == "" {
		runtime.MemProfileRate = 0 // the samples are unreachable without pprof, and their table takes 1 MiB
	} else {
		runtime.SetMutexProfileFraction(100) // Go records no lock contention by default
	}
	cfg.LogLevelVar = &out.level
	cfg.LogLevelVar.Set(cfg.LogLevel)
	log := slog.New(out.handler)
	if err := config.LinkDataDir(&cfg, c.Flags(), os.Getenv); err != nil {
		log.Warn("cannot link to the data directory, so 'warren ctl' may need --data-dir", "err", err)
	}
	notifier := newSystemdNotifier(ctx, log)
	cfg.Reread = load
	cfg.Served = notifier.notifyReady
	cfg.Waiting = notifier.notifyWaiting

	// A SIGHUP must not end a node that is still waiting for its name. The reload follows when the node has begun.
	var reload func()
	begun := make(chan struct{})
	cfg.Begun = func(apply func(settings.Config)) {
		reload = newReloadFunc(load, out, apply, log)
		close(begun)
	}
	go handleSIGHUP(ctx, stop, func() { // ends with the node
		select {
		case <-begun:
			notifier.runReload(reload)
		case <-ctx.Done():
		}
	})
	return node.Run(ctx, cfg, log)
}
