package command

import (
	"cmp"
	"context"
	"encoding/json"
	"net/url"
	"slices"
	"sync"

	"warren/management/api"
	"warren/management/client"
	"warren/management/column"
	"warren/management/command/output"
)

// Standby reads and changes the cluster's role in standby replication. Its errors contain no credentials.
type Standby interface {
	Status() api.Standby
	// Follow makes the cluster a standby, or changes the URLs of one.
	Follow(context.Context, api.StandbyFollow) error
	// Promote makes a standby the primary, and returns its last status as a standby.
	Promote(context.Context, api.StandbyPromote) (api.Standby, error)
	// Handover exchanges the roles of this primary and its standby.
	Handover(context.Context, api.StandbyHandover) error
	// Unpair ends the pairing with the cluster that has an ID, which may be empty if there is only one.
	Unpair(ctx context.Context, cluster string) error
}

// roleChangeSeconds is the default timeout of a promotion or a handover.
const roleChangeSeconds = 300

func standbyCommands() []Command {
	return []Command{
		{
			Name: "standby follow", Group: GroupStandby, Args: "<url> ...",
			Help: "Make this cluster the warm standby of another",
			Details: "Each URL names a management port of the primary, and a user with the tag standby. If it has a user but no password, " +
				"the password is read from standard input. It accepts the TLS options of a link's URI, such as cacertfile. One URL is enough if the other nodes can be reached at their own addresses.\n" +
				"The primary's users and definitions replace those of this cluster. On a standby, the command changes the URLs.",
			Examples: []string{"standby follow https://standby@east1:15671 https://standby@east2:15671 < password.txt"},
			NumArgs:  Count{1, -1},
			Options: []Option{
				{Name: "allow-http", Default: false, Help: "Allow unencrypted HTTP to another machine"},
				{Name: "discard", Default: false, Help: "Delete the queues and messages that this cluster has"},
			},
			Do: newAction(standbyTask.follow), LongRunning: true,
			Local: showStandby("This cluster is now a standby.\n"),
		},
		{
			Name: "standby status", Group: GroupStandby,
			Help:      "Show the cluster's role, the other cluster, and the lag",
			Examples:  []string{"standby status --formatter json"},
			AllowedTo: Monitors,
			Do:        newAction(standbyTask.describe), ReadOnly: true,
			Local: showStandby(""),
		},
		{
			Name: "standby promote", Group: GroupStandby,
			Help: "Make this standby the primary, after the primary is lost",
			Details: "Whatever the primary did after the replication point is lost. While the primary runs, use 'standby handover' there.\n" +
				"After --test, 'standby follow --discard' makes the cluster a standby again, and 'standby promote' makes the promotion real.",
			Examples: []string{"standby promote", "standby promote --test"},
			Options: []Option{
				{Name: "force", Default: false, Help: "Promote even if the primary responds or the first copy is incomplete"},
				{Name: "test", Default: false, Help: "Serve the copy for a test: never stop the primary, and run no shovels or federation"},
			},
			Seconds: roleChangeSeconds,
			Do:      newAction(standbyTask.promote), LongRunning: true,
			Local: showStandby("This cluster is now the primary. Changes after the replication point may be lost.\n"),
		},
		{
			Name: "standby handover", Group: GroupStandby, Args: "[<url> ...]",
			Help: "Exchange the roles of this primary and its standby, without loss",
			Details: "Run it on the primary. It closes the clients' connections, waits until the standby has everything, and then follows the standby. " +
				"Transient queues are not copied, so it refuses while they have messages. It also refuses if the standby could not serve.\n" +
				"Give URLs, as for 'standby follow', if this cluster cannot reach the standby's nodes at their own addresses.",
			Examples: []string{"standby handover", "standby handover https://standby@west:15671 < password.txt"},
			NumArgs:  Count{0, -1},
			Options: []Option{
				{Name: "discard", Default: false, Help: "Delete the messages of transient queues"},
				{Name: "force", Default: false, Help: "Hand over even if the standby has an alarm, is drained, or lacks a leader or a listener"},
			},
			Seconds: roleChangeSeconds,
			Do:      newAction(standbyTask.handOver), LongRunning: true,
			Local: showStandby("The other cluster is now the primary, and this one is its standby.\n"),
		},
		{
			Name: "standby unpair", Group: GroupStandby, Args: "[<cluster>]",
			Help: "End the pairing with another cluster, and keep the data of both",
			Details: "Run it on either cluster. The standby stops copying, and its promotion does not stop the primary. 'standby follow' pairs them again.\n" +
				"If this cluster knows several others, give an ID that 'standby status' shows.",
			Examples: []string{"standby unpair"},
			NumArgs:  Count{0, 1},
			Do:       newAction(standbyTask.unpair), LongRunning: true,
			Local: showStandby("The pairing has ended. If the other cluster still shows it in a minute, run this command there too.\n"),
		},
	}
}

// showStandby returns the CLI's part of a command that takes URLs and replies with an api.Standby.
func showStandby(heading string) func(context.Context, *Line) error {
	return func(ctx context.Context, l *Line) error {
		if err := l.completeURLs(ctx); err != nil {
			return err
		}
		reply, err := l.send(ctx)
		if err != nil {
			return err
		}
		if len(reply.Rows) != 1 {
			return client.Fail(api.ExitSoftware, "the node's response has no role")
		}
		b, err := json.Marshal(reply.Rows[0])
		if err != nil {
			return err
		}
		var st api.Standby
		if err := json.Unmarshal(b, &st); err != nil {
			return err
		}
		text := output.Standby(&st)
		if !st.Test { // no heading is true of a test
			text = heading + text
		}
		l.Print.Show(output.Result{Text: text, JSON: st})
		return nil
	}
}

// completeURLs reads one password for the arguments that have only a user.
func (l *Line) completeURLs(ctx context.Context) error {
	readOnce := sync.OnceValues(func() (string, error) { return l.ReadPassword(ctx, l.In) })
	for i, arg := range l.Args {
		u, err := url.Parse(arg)
		if err != nil || u.User == nil {
			continue // the node judges the URL
		}
		if _, hasPassword := u.User.Password(); hasPassword {
			continue
		}
		password, err := readOnce()
		if err != nil {
			return err
		}
		u.User = url.UserPassword(u.User.Username(), password)
		l.Args[i] = u.String()
	}
	return nil
}

// changesQueues reports whether a command may change queues or their messages. On a passive cluster, the metadata
// itself refuses all other changes of definitions.
func (c *Command) changesQueues() bool {
	return c.Changes() && slices.Contains([]Group{GroupQueues, GroupStreams, GroupMessages, GroupTrash, GroupLinks}, c.Group)
}

// requirePrimary is a precondition that fails on a passive cluster.
func (t *task) requirePrimary() error {
	if e := t.view.PassiveError(); e != nil {
		return api.Refused(api.ExitUnavailable, "%s", e.Text)
	}
	return nil
}

type standbyTask struct {
	*task
	standby Standby
}

func (standbyTask) Bind(t *task, n *Node) standbyTask { return standbyTask{t, n.Standby} }

func (t standbyTask) describe(context.Context) (api.Reply, error) {
	return standbyReply(t.standby.Status())
}

func (t standbyTask) follow(ctx context.Context) (api.Reply, error) {
	f := api.StandbyFollow{URLs: t.Args, AllowHTTP: t.Options["allow-http"] == "true", Discard: t.Options["discard"] == "true"}
	if err := t.standby.Follow(ctx, f); err != nil {
		return api.Reply{}, err
	}
	return t.describe(ctx)
}

// promote replies with the new role, and the lag at the promotion.
func (t standbyTask) promote(ctx context.Context) (api.Reply, error) {
	p := api.StandbyPromote{Force: t.Options["force"] == "true", Test: t.Options["test"] == "true"}
	st, err := t.standby.Promote(ctx, p)
	if err != nil {
		return api.Reply{}, err
	}
	st.Role, st.Problem = api.RolePrimary, ""
	st.Test, st.Unpaired, st.Diverged = p.Test, false, false
	return standbyReply(st)
}

func (t standbyTask) handOver(ctx context.Context) (api.Reply, error) {
	h := api.StandbyHandover{URLs: t.Args, Discard: t.Options["discard"] == "true", Force: t.Options["force"] == "true"}
	if err := t.standby.Handover(ctx, h); err != nil {
		return api.Reply{}, err
	}
	return t.describe(ctx)
}

func (t standbyTask) unpair(ctx context.Context) (api.Reply, error) {
	if err := t.standby.Unpair(ctx, cmp.Or(t.Args...)); err != nil {
		return api.Reply{}, err
	}
	return t.describe(ctx)
}

func standbyReply(st api.Standby) (api.Reply, error) {
	return api.Reply{Rows: []api.Row{column.Fields(st)}}, nil
}
