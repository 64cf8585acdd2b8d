package ctl

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"warren/cmd/warren/config"
	"warren/internal/safetext"
	"warren/management/api"
	"warren/management/client"
	"warren/node/plugins"
)

// packageDirectory is the configuration directory of the .deb and .rpm packages.
const packageDirectory = "/etc/warren"

// locate finds the running node and the list of plugins. The node's own list takes precedence, because its
// flags and environment may differ from those of this process.
func (t *pluginTool) locate(ctx context.Context) error {
	file := t.flags.Lookup("enabled-plugins-file").Value.String()
	if !t.hasFlag("offline") {
		t.connectErr = t.connect(ctx)
		if t.node != nil && t.flags.Changed("enabled-plugins-file") && !sameFile(file, t.list.File) {
			t.node, t.connectErr = nil, client.Fail(api.ExitUnavailable, "the running node does not read %s", file)
		}
		if t.node != nil || t.isElsewhere {
			return t.connectErr
		}
	}
	getenv := func(name string) string {
		switch {
		case name == plugins.FileVariable:
			return file
		case name == "WARREN_CONFIG" && os.Getenv("RABBITMQ_CONFIG_FILE") == "":
			return cmp.Or(os.Getenv(name), filepath.Join(packageDirectory, "warren.conf"))
		}
		return os.Getenv(name)
	}
	t.list = config.PluginList(getenv)
	t.list.File = cmp.Or(file, t.list.File)
	return nil
}

// checkOffline decides about a change that no node will apply. It is an error with --online, and deserves a
// warning if a node may be running.
func (t *pluginTool) checkOffline() error {
	if t.connectErr == nil || t.hasFlag("online") {
		return t.connectErr
	}
	if e, ok := errors.AsType[*client.Error](t.connectErr); !ok || !e.Down {
		fmt.Fprintln(t.stderr, "Warning: continuing as with --offline:", safetext.Message(reasonOf(t.connectErr)))
	}
	return nil
}

func reasonOf(err error) string { return strings.TrimPrefix(err.Error(), "Error:\n") }

func sameFile(a, b string) bool {
	absolute, err := filepath.Abs(a)
	return err == nil && absolute == b
}

// namesOtherNode reports whether a node that was not found in the data directory is another one than the node whose
// list this machine has. That node may be stopped, or not exist yet while an image is built.
func namesOtherNode(nodes client.Nodes) bool {
	if len(nodes.Local()) > 0 {
		return true
	}
	if nodes.Wanted == os.Getenv(nodeNameVariable) {
		return false
	}
	_, host, hasHost := strings.Cut(nodes.Wanted, "@")
	return strings.Contains(nodes.Wanted, ":") || hasHost && !api.IsOwnHostName(host)
}

// connect selects the node.
func (t *pluginTool) connect(ctx context.Context) error {
	p := &parser{flags: t.flags}
	nodes := p.resolve(ctx, p.nodes())
	found, err := nodes.Find()
	isLocal := err == nil && found[0].Secret != ""
	t.isElsewhere = !isLocal && namesOtherNode(nodes)
	switch {
	case err != nil:
		return err
	case found[0].Remote:
	case found[0].Secret == "" && nodes.Wanted != "":
		return t.connectByAddress(ctx, nodes)
	case found[0].Secret == "":
		return &client.Error{Exit: api.ExitUnavailable, Down: true, Text: "Error:\nno node is running in " + nodes.DataDir + ": give --data-dir, or use --offline"}
	case len(found) > 1:
		return client.Fail(api.ExitUsage, "several nodes are running in %s: select one with --node", nodes.DataDir)
	}
	t.node = &nodes
	if err = t.fetchState(ctx); err != nil {
		t.node = nil
		return err
	}
	t.isElsewhere = found[0].Remote
	return nil
}

// connectByAddress selects a node by the address of its HTTP API. That tells the state of the plugins, but gives no
// access to the file. Much of the command needs no node at all, so it continues if the node does not respond.
func (t *pluginTool) connectByAddress(ctx context.Context, nodes client.Nodes) error {
	t.isElsewhere = false
	notLocal := client.Fail(api.ExitUnavailable, "%s is not a local node: give its name, or run rabbitmq-plugins on its machine", safetext.URL(nodes.Wanted))
	if t.flags.Changed("enabled-plugins-file") { // the command names a file of this machine
		return notLocal
	}

	t.node, t.fileErr = &nodes, notLocal
	err := t.fetchState(ctx)
	if err != nil {
		t.node = nil
		fmt.Fprintln(t.stderr, "Warning: using this machine's list of plugins, because the node's is unknown:", safetext.Message(reasonOf(err)))
	}
	return err
}

func (t *pluginTool) fetchState(ctx context.Context) error {
	reply, err := t.node.Send(ctx, &api.Request{Verb: "list_plugins"})
	if e, ok := errors.AsType[*client.Error](err); ok && e.Exit == api.ExitUsage || err == nil && reply.Plugins == nil {
		return client.Fail(api.ExitUnavailable, "the node's version applies plugins only when it restarts")
	} else if err != nil {
		return err
	}
	t.list, t.active = reply.Plugins.PluginList, reply.Plugins.Active
	return nil
}

// apply has the node apply the list that was just written, and reports what it started and stopped. If the
// node refuses, the old list is restored, because the node could not restart with the new one either.
func (t *pluginTool) apply(ctx context.Context, next, asked []string, undo func() error) error {
	if _, err := t.node.Send(ctx, &api.Request{Verb: "reload_plugins"}); err != nil {
		if e, ok := errors.AsType[*client.Error](err); !ok || e.Exit != api.ExitSoftware {
			return client.Fail(api.ExitUnavailable, "%s was changed, but the node may not have applied it: %v. Repeat the command", t.list.File, reasonOf(err))
		}
		if undoErr := undo(); undoErr != nil {
			return client.Fail(api.ExitSoftware, "%v. Restoring %s failed: %v", reasonOf(err), t.list.File, undoErr)
		}
		return client.Fail(api.ExitSoftware, "%v. %s is unchanged", reasonOf(err), t.list.File)
	}
	before := t.active
	if err := t.fetchState(ctx); err != nil {
		return err
	}
	for _, p := range plugins.BuiltIn() {
		switch was, is, listed := slices.Contains(before, p.Name), slices.Contains(t.active, p.Name), plugins.Enables(next, p.Name); {
		case is && !was:
			t.infof("%s has started", p.Name)
		case was && !is:
			t.infof("%s has stopped", p.Name)
		case p.AlwaysRuns() || listed == plugins.Enables(t.enabled, p.Name) && !slices.Contains(asked, p.Name):
		case listed == is:
			t.infof("%s is unchanged", p.Name)
		case listed:
			fmt.Fprintf(t.stderr, "Warning: %s is enabled, but the node's configuration turns it off\n", p.Name)
		default:
			fmt.Fprintf(t.stderr, "Warning: %s keeps running, because a flag, a variable or a key of the node turns it on\n", p.Name)
		}
	}
	return nil
}
