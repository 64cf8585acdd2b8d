package command

import (
	"context"
	"fmt"
	"strings"

	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
)

func undoCommands() []Command {
	return []Command{{
		Name: "undo", Group: GroupTrash, Args: "<id>",
		Help: "Bring back the objects and messages of an entry of the trash",
		Details: "list_trash shows the IDs. A deleted queue, exchange or vhost is recreated, unless it exists again. The messages return once " +
			"and in order, before the newer ones that wait. If a limit or a TTL would drop them again, or they exceed a quota, nothing is changed.\n" +
			"The command waits for the last message. The undo continues if the command is interrupted or a node fails, " +
			"and repeating the command waits again.",
		Examples: []string{`undo "$ID"`, `undo --dry-run "$ID"`, `undo --to orders.recovered "$ID"`},
		NumArgs:  Count{1, 1},
		Options: []Option{
			{Name: "to", Value: "<queue>", Help: "Put the messages into this existing queue, and recreate nothing"},
			{Name: "force", Default: false, Help: "Proceed although a limit or a TTL may drop messages, or they exceed a quota"},
			{Name: "join-vhost", Default: false, Help: "Let a vhost that was created again take the old one's contents, without its permissions and policies"},
			{Name: "dry-run", Default: false, Help: "Show what would be brought back, and change nothing"},
		},
		AllowedTo: VHostUsers, AnyVHost: true, AuditArgs: true, Awaited: true, LongRunning: true, Seconds: awaitTimeoutSeconds,
		Do:     newAction(trashTask.undo),
		Banner: bannerf("Undoing entry %s of the trash ...", bannerArg(0)),
		Local:  runUndo,
	}}
}

func (t trashTask) undo(ctx context.Context) (api.Reply, error) {
	to, err := t.destinationOption()
	if err != nil {
		return api.Reply{}, err
	}
	id, err := t.trashIDFromArg(ctx)
	if err != nil {
		return api.Reply{}, markFinal(err)
	}

	var undo api.Undo
	if t.Options[awaitOption] != "" {
		undo.Remaining, err = t.trash.AwaitUndo(ctx, t.caller(), id)
	} else {
		options := api.UndoOptions{To: to, Force: t.Options["force"] != "", JoinVHost: t.Options["join-vhost"] != "", DryRun: t.Options["dry-run"] != ""}
		undo, err = t.trash.Undo(ctx, t.caller(), id, options)
	}
	return api.Reply{Undo: &undo}, markFinal(err)
}

// destinationOption refuses an empty --to, as from an unset variable. The messages would reach the original consumers.
func (t trashTask) destinationOption() (string, error) {
	to, isGiven := t.Options["to"]
	if isGiven && to == "" {
		return "", api.Refused(api.ExitUsage, "--to must name a queue")
	}
	return to, nil
}

func runUndo(ctx context.Context, l *Line) error {
	reply, err := l.sendRequest(ctx, l.requestAnyVHost())
	if err != nil {
		return explainUnknownOutcome(l, err, "The undo may have started. Repeating the command is safe: no message returns twice.")
	}
	undo := reply.Undo
	if undo == nil {
		return client.Fail(api.ExitSoftware, "the node's response has no undo")
	}
	for _, note := range undo.Notes {
		l.warn("%s.", output.Printable(note))
	}

	err = l.awaitMessages(ctx, undo.Messages, undo.Remaining, func(ctx context.Context, _ uint64) (uint64, error) {
		reply, err := l.Nodes.Send(ctx, &api.Request{Verb: l.Command.Name, Args: l.Args, Options: map[string]string{awaitOption: "true"}})
		if err != nil {
			return 0, err
		}
		return reply.Undo.Remaining, nil
	})
	if err != nil {
		return err
	}

	undo.Remaining = 0
	l.Print.Show(output.Result{Text: describeUndo(undo, l.Switch("dry-run")), JSON: undo})
	return nil
}

func describeUndo(undo *api.Undo, isDryRun bool) string {
	recreated, returned, end := "Recreated", "Brought back", ""
	if isDryRun {
		recreated, returned, end = "Would recreate", "Would bring back", "Nothing was changed.\n"
	}

	text := fmt.Sprintf("%s %s.\n%s", returned, formatCount(undo.Messages, "message"), end)
	if objects := describeRecreated(undo.Recreated); objects != "" {
		return fmt.Sprintf("%s %s.\n%s", recreated, objects, text)
	}
	return text
}

func describeRecreated(r api.Recreated) string {
	var parts []string
	add := func(n int, singular, plural string) {
		switch {
		case n == 1:
			parts = append(parts, "1 "+singular)
		case n > 1:
			parts = append(parts, fmt.Sprintf("%d %s", n, plural))
		}
	}

	add(r.VHosts, "vhost", "vhosts")
	add(r.Exchanges, "exchange", "exchanges")
	add(r.Queues, "queue", "queues")
	add(r.Bindings, "binding", "bindings")
	add(r.Policies, "policy", "policies")
	add(r.Permissions, "permission", "permissions")
	return strings.Join(parts, ", ")
}
