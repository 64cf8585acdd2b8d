package command

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"time"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/mq"
)

// ConsumerGroups lists the groups of single active consumers of a vhost's streams, in the whole cluster. It
// also returns the names of the streams whose groups are unknown.
type ConsumerGroups func(ctx context.Context, vhost string) (groups []api.ConsumerGroup, unavailable []string)

// groupTask runs the commands for groups of single active consumers.
type groupTask struct {
	*task
	fetchGroups ConsumerGroups
}

func (groupTask) Bind(t *task, n *Node) groupTask { return groupTask{t, n.ConsumerGroups} }

// partitionsDefault is the number of partitions that add_super_stream creates without an option.
const partitionsDefault = 3

func superStreamCommands() []Command {
	return []Command{
		{
			Name: "add_super_stream", Group: GroupStreams, Args: "<name>",
			Help:     "Create a super stream",
			Details:  "A super stream is a direct exchange that is bound to one stream, NAME-KEY, for each binding key.",
			Examples: []string{"add_super_stream invoices --partitions 3", "add_super_stream orders --binding-keys amer,emea,apac --max-age P7D"},
			NumArgs:  Count{1, 1},
			Options: []Option{
				{Name: "partitions", Integer: true, Value: "<n>", Help: "Number of partitions, with the binding keys 0, 1 and so on; 3 by default"},
				{Name: "binding-keys", Value: "<keys>", Help: "Comma-separated binding keys, instead of --partitions"},
				{Name: "routing-keys", Value: "<keys>", Help: "Same as --binding-keys"},
				{Name: "max-length-bytes", Value: "<size>", Help: "Maximum size of each partition, such as 20GB"},
				{Name: "max-age", Value: "<duration>", Help: "Maximum age of messages, such as 12h, 7d or P5DT8H"},
				{Name: "stream-max-segment-size-bytes", Value: "<size>", Help: "Size of the segment files, such as 500MB"},
				{Name: "leader-locator", Value: "balanced|client-local", Help: "Placement of the partitions; balanced by default"},
				{Name: "initial-cluster-size", Integer: true, Value: "<n>", Help: "The argument x-initial-cluster-size of each partition"},
			},
			Do:     newAction((*task).addSuperStream, requireVHost),
			Banner: bannerf("Adding a super stream..."),
			Done:   understoodRetention,
		},
		{
			Name: "delete_super_stream", Group: GroupStreams, Args: "<name>",
			Help:     "Delete a super stream with its partitions and their messages",
			Examples: []string{"delete_super_stream invoices"},
			NumArgs:  Count{1, 1},
			Options:  []Option{permanentDeletionOption()},
			Do:       newAction((*task).deleteSuperStream, requireVHost),
			Banner:   bannerf("Deleting a super stream..."),
		},
	}
}

func consumerGroupCommands() []Command {
	return []Command{
		{
			Name: "list_stream_consumer_groups", Group: GroupStreams, Args: "[<column> ...]",
			Help:     "List the groups of single active consumers of a vhost's streams",
			Examples: []string{"list_stream_consumer_groups --vhost shop"},
			NumArgs:  Count{0, -1},
			Do:       newAction(groupTask.listGroups, requireVHost),
			Columns: []Term{
				{"stream", "Stream name"},
				{"reference", "Name that the consumers share"},
				{"partition_index", "Index of the stream in its super stream, or -1"},
				{"consumers", "Number of consumers"},
			},
			Banner: bannerf("Listing stream consumer groups ..."),
		},
		{
			Name: "list_stream_group_consumers", Group: GroupStreams, Args: "[<column> ...]",
			Help:     "List the consumers of one group of single active consumers",
			Examples: []string{"list_stream_group_consumers --stream invoices-0 --reference billing"},
			NumArgs:  Count{0, -1},
			Options:  groupOptions(),
			Do:       newAction(groupTask.listMembers, requireVHost),
			Columns: []Term{
				{"subscription_id", "Subscription ID on the connection"},
				{"connection_name", "Connection name"},
				{"state", "active (connected) or waiting (connected)"},
			},
			Banner: bannerf("Listing group consumers ..."),
		},
		{
			Name: "activate_stream_consumer", Group: GroupStreams,
			Help:     "Check that a group of single active consumers has an active one",
			Details:  "The stream's leader activates a consumer automatically, so this command changes nothing.",
			Examples: []string{"activate_stream_consumer --stream invoices-0 --reference billing"},
			Options:  groupOptions(),
			Do:       newAction(groupTask.checkActive, requireVHost), ReadOnly: true,
			Banner: bannerf("Checking the group's active consumer ..."),
		},
	}
}

func groupOptions() []Option {
	return []Option{
		{Name: "stream", Value: "<stream>", Help: "Stream of the group; required"},
		{Name: "reference", Value: "<name>", Help: "Name that the consumers share; required"},
	}
}

func (t *task) addSuperStream(ctx context.Context) (r api.Reply, err error) {
	op, err := t.parseSuperStream()
	if err == nil {
		op.Args, err = t.partitionArguments()
	}
	if err == nil {
		err = t.metadata.Declare(ctx, t.operator.Name, t.VHost, op)
	}
	if err != nil {
		return r, err
	}
	return api.Reply{Message: fmt.Sprintf("Super stream %s has been created", op.Name)}, nil
}

func (t *task) parseSuperStream() (op mq.SuperStreamDeclare, err error) {
	n, optionCount := partitionsDefault, 0
	for _, option := range []string{"partitions", "binding-keys", "routing-keys"} {
		if _, ok := t.Options[option]; ok {
			optionCount++
		}
	}
	_, hasPartitions := t.Options["partitions"]
	switch {
	case optionCount > 1:
		return op, api.Refused(api.ExitUsage, "Specify --partitions or --binding-keys, not both.")
	case hasPartitions:
		if n, err = t.intOption("partitions"); err != nil {
			return op, err
		}
	case optionCount == 1:
		return mq.KeyedSuperStream(t.arg(0), cmp.Or(t.Options["binding-keys"], t.Options["routing-keys"])), nil
	}
	return mq.NumberedSuperStream(t.arg(0), n)
}

func (t *task) partitionArguments() (mq.Table, error) {
	arguments := map[string]string{}
	for option, value := range t.Options {
		switch option {
		case "max-length-bytes", "stream-max-segment-size-bytes":
			size, err := typed.Bytes.Parse(value)
			if err != nil {
				return nil, api.Refused(api.ExitUsage, "--%s: %v", option, err)
			}
			arguments[option] = strconv.FormatInt(size, 10)
		case "max-age":
			age, err := typed.Duration(value)
			if err != nil {
				return nil, api.Refused(api.ExitUsage, "--max-age: %v", err)
			}
			if age < time.Second {
				return nil, api.Refused(api.ExitUsage, "--max-age must be at least a second")
			}
			arguments[option] = fmt.Sprintf("%ds", age/time.Second)
		case "leader-locator":
			arguments["queue-leader-locator"] = value
		case "initial-cluster-size":
			arguments[option] = value
		}
	}
	return mq.StreamArguments(arguments)
}

func (t *task) deleteSuperStream(ctx context.Context) (r api.Reply, err error) {
	names := map[string]bool{t.arg(0): true}
	for b := range t.view.BindingsFrom(t.VHost, t.arg(0)) {
		names[b.Destination] = true
	}

	err = t.metadata.Declare(ctx, t.operator.Name, t.VHost, mq.SuperStreamDelete{Name: t.arg(0)})
	if e := (*mq.Error)(nil); errors.As(err, &e) && e.Code == mq.NotFound {
		return r, api.Refused(api.ExitUnavailable, "no super stream '%s' in vhost '%s'", t.arg(0), t.VHost)
	} else if err != nil {
		return r, err
	}

	ids := t.removal.Matching(t.metadata.View(), func(e *meta.TrashEntry) bool { return e.IsDeletion() && e.VHost == t.VHost && names[e.Name] })
	return api.Reply{Message: fmt.Sprintf("Super stream %s has been deleted", t.arg(0)), Trash: ids}, nil
}

func (t groupTask) listGroups(ctx context.Context) (r api.Reply, err error) {
	groups, unavailable := t.fetchGroups(ctx, t.VHost)
	for _, g := range groups {
		r.Rows = append(r.Rows, api.Row{"stream": g.Stream, "reference": g.Name, "partition_index": g.Partition, "consumers": len(g.Consumers)})
	}
	if len(unavailable) > 0 {
		r.Warning = "the groups of " + formatCount(uint64(len(unavailable)), "unavailable stream") + " are unknown. To list those streams, use 'list_queues --offline'."
	}
	return r, nil
}

func (t groupTask) listMembers(ctx context.Context) (r api.Reply, err error) {
	stream := t.Options["stream"]
	name, hasName := t.Options["reference"]
	if stream == "" || !hasName {
		return r, api.Refused(api.ExitUsage, "--stream and --reference are required")
	}
	groups, unavailable := t.fetchGroups(ctx, t.VHost)
	if slices.Contains(unavailable, stream) {
		return r, api.Refused(api.ExitUnavailable, "The stream is unavailable: check that a majority of its replicas is running")
	}
	for _, g := range groups {
		if g.Stream != stream || g.Name != name {
			continue
		}
		for _, c := range g.Consumers {
			state := "waiting (connected)"
			if c.Active {
				state = stateActive
			}
			r.Rows = append(r.Rows, api.Row{"subscription_id": int(c.Subscription), "connection_name": c.Connection, "state": state})
		}
	}
	if r.Rows == nil {
		err = api.Refused(api.ExitUnavailable, "The group does not exist")
	}
	return r, err
}

// stateActive is RabbitMQ's name for the state of a group's active consumer.
const stateActive = "active (connected)"

func (t groupTask) checkActive(ctx context.Context) (api.Reply, error) {
	members, err := t.listMembers(ctx)
	if err != nil {
		return api.Reply{}, err
	}
	if !slices.ContainsFunc(members.Rows, func(r api.Row) bool { return r["state"] == stateActive }) {
		return api.Reply{}, api.Refused(api.ExitUnavailable, "The group is changing its active consumer. If that lasts, close the connection of the previous one")
	}
	return api.Reply{Message: "OK"}, nil
}
