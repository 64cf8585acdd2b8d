package command

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/column"
	"warren/management/definitions"
)

func vhostEditCommands() []Command {
	return []Command{
		{
			Name: "add_vhost", Group: GroupVHosts, Args: "<vhost>",
			Help:     "Create a vhost",
			Details:  "If the vhost exists, the command succeeds and changes nothing. Use set_permissions to give users access.",
			Examples: []string{"add_vhost shop", "add_vhost --description 'Online shop' --default-queue-type quorum shop"},
			NumArgs:  Count{1, 1},
			Options:  vhostOptions(),
			Do:       newAction((*task).addVHost),
			Banner:   bannerf(`Adding vhost "%s" ...`, bannerArg(0)),
		},
		{
			Name: "update_vhost_metadata", Group: GroupVHosts, Args: "<vhost>",
			Help:     "Change a vhost's description, tags, default queue type or protection",
			Examples: []string{"update_vhost_metadata --tags production,eu shop"},
			NumArgs:  Count{1, 1},
			Options:  vhostOptions(),
			Do:       newAction(func(t *task, ctx context.Context) (api.Reply, error) { return t.updateVHost(ctx, t.Options) }),
			Banner:   bannerf(`Updating metadata of vhost "%s" ...`, bannerArg(0)),
		},
		{
			Name: "set_vhost_tags", Group: GroupVHosts, Args: "<vhost> [<tag> ...]",
			Help:     "Replace a vhost's tags",
			Examples: []string{"set_vhost_tags shop production eu"},
			NumArgs:  Count{1, -1},
			Do: newAction(func(t *task, ctx context.Context) (api.Reply, error) {
				return t.updateVHost(ctx, map[string]string{"tags": strings.Join(t.Args[1:], ",")})
			}),
			Banner: bannerf(`Setting tags for virtual host "%s" to [%s] ...`, bannerArg(0), func(l *Line) string { return strings.Join(l.Args[1:], ", ") }),
		},
	}
}

func vhostLifecycleCommands() []Command {
	return []Command{
		{
			Name: "enable_vhost_deletion_protection", Group: GroupVHosts, Args: "<vhost>",
			Help:     "Protect a vhost from deletion",
			Examples: []string{"enable_vhost_deletion_protection shop"},
			NumArgs:  Count{1, 1},
			Do:       setProtectionAction("true"),
			Banner:   bannerf(`Protecting virtual host "%s" from removal by updating its metadata...`, bannerArg(0)),
		},
		{
			Name: "disable_vhost_deletion_protection", Group: GroupVHosts, Args: "<vhost>",
			Help:     "Remove a vhost's deletion protection",
			Examples: []string{"disable_vhost_deletion_protection shop"},
			NumArgs:  Count{1, 1},
			Do:       setProtectionAction("false"),
			Banner:   bannerf(`Removing deletion protection from virtual host "%s" by updating its metadata...`, bannerArg(0)),
		},
		{
			Name: "delete_vhost", Group: GroupVHosts, Args: "<vhost>",
			Help:     "Delete a vhost and everything in it, and close its connections",
			Details:  "The trash keeps the vhost with its definitions and the messages of its durable queues: see undo.",
			Examples: []string{"delete_vhost shop"},
			NumArgs:  Count{1, 1},
			Options:  []Option{permanentDeletionOption()},
			Do:       newAction((*task).deleteVHost),
			Banner:   bannerf(`Deleting vhost "%s" ...`, bannerArg(0)),
		},
		{
			Name: "list_vhosts", Group: GroupVHosts, Args: "[<column> ...]",
			Help:     "List vhosts",
			Examples: []string{"list_vhosts name description tags"},
			NumArgs:  Count{0, -1},
			Do:       newAction((*task).listVHosts),
			Columns:  termsOf(column.VHosts)[:1],
			Optional: termsOf(column.VHosts)[1:],
			Empty:    []string{"metadata"},
			Banner:   bannerf("Listing vhosts ..."),
		},
	}
}

// tracingCommands returns the commands that turn the firehose on and off.
func tracingCommands() []Command {
	return []Command{
		{
			Name: "trace_on", Group: GroupVHosts,
			Help:   "Copy a vhost's messages to the exchange amq.rabbitmq.trace",
			Do:     newAction((*task).setTracing, requireVHost),
			Banner: bannerf(`Starting tracing for vhost "%s" ...`, vhostName),
		},
		{
			Name: "trace_off", Group: GroupVHosts,
			Help:   "Stop the message tracing started by trace_on",
			Do:     newAction((*task).setTracing, requireVHost),
			Banner: bannerf(`Stopping tracing for vhost "%s" ...`, vhostName),
		},
	}
}

const protectionOption = "protected-from-deletion"

func vhostOptions() []Option {
	return []Option{
		{Name: "description", Value: "<text>", Help: "Description of the vhost"},
		{Name: "tags", Value: "<tag>,...", Help: "Tags, separated by commas"},
		{Name: "default-queue-type", Value: "classic|quorum|stream", Help: "Queue type to use if a client sets no x-queue-type"},
		{Name: protectionOption, OneOf: "true false", Value: "true|false", Help: "Whether the vhost is protected from deletion"},
	}
}

func (t *task) addVHost(ctx context.Context) (api.Reply, error) {
	if t.view.VHost(t.arg(0)) != nil {
		return api.Reply{}, nil // idempotent, as in RabbitMQ
	}
	return t.putVHost(ctx, &meta.VHost{Name: t.arg(0)}, t.Options)
}

func setProtectionAction(protected string) action {
	return newAction(func(t *task, ctx context.Context) (api.Reply, error) {
		return t.updateVHost(ctx, map[string]string{protectionOption: protected})
	})
}

// updateVHost changes the vhost that the first argument names.
func (t *task) updateVHost(ctx context.Context, options map[string]string) (api.Reply, error) {
	if len(options) == 0 {
		return api.Reply{}, api.Refused(api.ExitUsage, "not enough arguments: give --description, --tags, --default-queue-type or --%s", protectionOption)
	}
	t.VHost = t.arg(0)
	if err := requireVHost(t); err != nil {
		return api.Reply{}, err
	}
	return t.putVHost(ctx, t.view.VHost(t.VHost), options)
}

// putVHost stores a vhost with the values in options, whose keys are those of vhostOptions. The vhost's other
// properties are unchanged.
func (t *task) putVHost(ctx context.Context, old *meta.VHost, options map[string]string) (api.Reply, error) {
	op := meta.VHostPut{Name: old.Name, Description: old.Description, Tags: old.Tags, DefaultQueueType: old.DefaultQueueType}
	if text, ok := options["description"]; ok {
		op.Description = text
	}
	if text, ok := options["tags"]; ok {
		op.Tags = definitions.NewTags(old, api.ParseList(text))
	}
	if kind, ok := options["default-queue-type"]; ok {
		if !slices.Contains([]string{"", "classic", "quorum", "stream"}, kind) {
			return api.Reply{}, api.Refused(api.ExitUsage, "Unsupported queue type: %s", kind)
		}
		op.DefaultQueueType = kind
	}
	switch options[protectionOption] {
	case "true":
		op.Tags = append(column.VisibleTags(op.Tags), meta.ProtectedTag)
	case "false":
		op.Tags = column.VisibleTags(op.Tags)
	}
	return t.commitChange(ctx, op)
}

func (t *task) deleteVHost(ctx context.Context) (api.Reply, error) {
	t.VHost = t.arg(0)
	if err := requireVHost(t); err != nil {
		return api.Reply{}, err
	}
	if t.view.VHost(t.VHost).Protected() {
		return api.Reply{}, api.Refused(api.ExitData, "Cannot delete this virtual host: it is protected from deletion. Run disable_vhost_deletion_protection first")
	}

	r, err := t.commitChange(ctx, meta.VHostDelete{Name: t.VHost})
	r.Trash = t.removal.OfObject(t.metadata.View(), meta.TrashedVHost, t.VHost, t.VHost)
	return r, err
}

func (t *task) listVHosts(ctx context.Context) (r api.Reply, err error) {
	var state map[string]any // a vhost runs on each node that is up
	if slices.Contains(t.Args, "cluster_state") {
		st, err := t.status.Status(ctx, 0)
		if err != nil {
			return r, err
		}
		state = map[string]any{}
		for _, m := range st.Members {
			if state[m.Name] = "nodedown"; m.Alive {
				state[m.Name] = "running"
			}
		}
	}

	for h := range t.view.VHosts() {
		r.Rows = append(r.Rows, column.VHosts.Row(column.VHost{VHost: h, Tracing: t.view.Tracing(h.Name), ClusterState: state}))
	}
	return r, nil
}

func (t *task) setTracing(ctx context.Context) (api.Reply, error) {
	on, state := t.Verb == "trace_on", "disabled"
	if on {
		state = "enabled"
	}
	_, err := t.metadata.Administer(ctx, meta.TracingSet{VHost: t.VHost, On: on})
	return api.Reply{Message: fmt.Sprintf("Trace %s for vhost %s", state, t.VHost)}, err
}

func requireVHost(t *task) error {
	if t.view.VHost(t.VHost) == nil {
		return api.Refused(api.ExitData, "Virtual host '%s' does not exist", t.VHost)
	}
	return nil
}
