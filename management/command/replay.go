package command

import (
	"context"
	"fmt"
	"strconv"

	"warren/internal/timetext"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command/output"
)

// remainingOption tells the node what the CLI knows of a replay, in case the queue's leader does not answer.
const remainingOption = "remaining"

func replayCommands() []Command {
	return []Command{{
		Name: "replay", Group: GroupTrash, Args: "<queue>",
		Help: "Enqueue copies of the messages that were acknowledged in a period",
		Details: "The queue needs the policy key keep-acknowledged, or the argument x-keep-acknowledged. The copies keep their order, and get " +
			"the header x-replayed-from.\n" +
			"The command waits for the last copy. The replay continues if the command is interrupted or a node fails. " +
			"Repeating the command makes further copies.\n" + periodHelp,
		Examples: []string{"replay orders --since 30m", "replay orders --since 14:00 --until 14:20 --to orders.check --dry-run"},
		NumArgs:  Count{1, 1},
		Options: []Option{
			{Name: "since", Value: "<time>", Help: "Begin at this age or time; required"},
			{Name: "until", Value: "<time>", Help: "End at this age or time (default now)"},
			headerOption(),
			{Name: "to", Value: "<queue>", Help: "Put the copies into this existing queue"},
			{Name: "force", Default: false, Help: "Proceed although a limit or a TTL may drop messages, or they exceed a quota"},
			{Name: "dry-run", Default: false, Help: "Count the messages, and change nothing"},
		},
		AllowedTo: VHostUsers, AuditArgs: true, Awaited: true, LongRunning: true, Seconds: awaitTimeoutSeconds,
		Do:     newAction(trashTask.replay),
		Banner: bannerf("Replaying acknowledged messages of queue '%s' in vhost '%s' ...", bannerArg(0), vhostName),
		Local:  runReplay,
	}}
}

func (t trashTask) replay(ctx context.Context) (api.Reply, error) {
	q, err := t.queueFromArg(0)
	if err != nil {
		return api.Reply{}, err
	}

	var replay api.Replay
	if id := t.Options[awaitOption]; id != "" {
		lastRemaining, _ := strconv.ParseUint(t.Options[remainingOption], 10, 64) // the CLI has formatted it
		replay.Remaining, err = t.trash.AwaitReplay(ctx, t.caller(), q, id, lastRemaining)
		return api.Reply{Replay: &replay}, markFinal(err)
	}

	options, err := t.parseReplayOptions()
	if err != nil {
		return api.Reply{}, err
	}
	replay, err = t.trash.Replay(ctx, t.caller(), q, options)
	return api.Reply{Replay: &replay, Message: describeSearch(options.SinceMs, options.UntilMs)}, markFinal(err)
}

// parseReplayOptions counts ages back from the cluster's time, which has dated the acknowledgements.
func (t trashTask) parseReplayOptions() (o api.ReplayOptions, err error) {
	since, until := t.Options["since"], t.Options["until"]
	if since == "" {
		return o, api.Refused(api.ExitUsage, "--since is required, such as --since 30m")
	}
	if _, isGiven := t.Options["until"]; isGiven && until == "" {
		return o, api.Refused(api.ExitUsage, "--until must not be empty")
	}

	o.SinceMs, o.UntilMs, err = timetext.Period(since, until, t.now())
	if err != nil {
		return o, api.Refused(api.ExitUsage, "--%v", err)
	}

	if o.Header, err = t.headerMatch(); err != nil {
		return o, err
	}

	o.Force, o.DryRun = t.Options["force"] != "", t.Options["dry-run"] != ""
	o.To, err = t.destinationOption()
	return o, err
}

func runReplay(ctx context.Context, l *Line) error {
	reply, err := l.send(ctx)
	if err != nil {
		return explainUnknownOutcome(l, err, "The replay may have started. Check the destination before you repeat the command.")
	}
	replay := reply.Replay
	if replay == nil {
		return client.Fail(api.ExitSoftware, "the node's response has no replay")
	}

	err = l.awaitMessages(ctx, replay.Messages, replay.Remaining, func(ctx context.Context, remaining uint64) (uint64, error) {
		options := map[string]string{awaitOption: replay.ID, remainingOption: strconv.FormatUint(remaining, 10)}
		reply, err := l.Nodes.Send(ctx, &api.Request{Verb: l.Command.Name, Args: l.Args, VHost: l.vhost(), Options: options})
		if err != nil {
			return 0, err
		}
		return reply.Replay.Remaining, nil
	})
	if err != nil {
		return err
	}

	replay.Remaining = 0
	l.Print.Show(output.Result{Text: describeReplay(replay, l.Switch("dry-run"), l.Explicit["header"]), JSON: replay})
	l.showSearch(&reply)
	return nil
}

func describeReplay(r *api.Replay, isDryRun, isByHeader bool) string {
	switch {
	case r.Messages == 0 && isByHeader:
		return "0 messages: the queue keeps none with that header that were acknowledged in that period.\n"
	case r.Messages == 0:
		return "0 messages: the queue keeps none that were acknowledged in that period.\n"
	}

	until := formatTimeMs(r.UntilMs + 999) // rounded up, so that the same period as --until omits nothing
	messages := fmt.Sprintf("%s, acknowledged from %s to %s", formatCount(r.Messages, "message"), formatTimeMs(r.FromMs), until)
	if isDryRun {
		return fmt.Sprintf("Would replay %s.\nNothing was changed.\n", messages)
	}
	return fmt.Sprintf("Replayed %s.\n", messages)
}
