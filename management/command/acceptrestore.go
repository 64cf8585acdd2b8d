package command

import (
	"context"

	"warren/management/api"
)

const restoreLosses = "Messages that changed queues between the snapshots may be lost or doubled: dead letters, delayed and moved messages, " +
	"and those of atomic transactions. A queue that changed groups between the snapshots may lose all its messages. A standby needs a new copy."

func acceptRestoreCommands() []Command {
	return []Command{{
		Name: "accept_restore", Group: GroupCluster,
		Help:     "Let a cluster serve although its disks were restored from instants that do not match",
		Details:  restoreLosses + "\nWithout --force, the command only describes the mismatch.",
		Examples: []string{"accept_restore", "accept_restore --force"},
		Options:  []Option{{Name: "force", Default: false, Help: "Accept that messages may be lost or doubled"}},
		Do:       newAction((*task).acceptRestore),
		Banner:   bannerf("Accepting the restored disks"),
	}}
}

func (t *task) acceptRestore(ctx context.Context) (api.Reply, error) {
	v := t.view.Unfiltered()
	switch {
	case v.Mismatch() == "":
		return api.Reply{}, api.Refused(api.ExitUnavailable, "no mismatch between the Raft groups was found, so there is nothing to accept")
	case t.Options["force"] != "true":
		return api.Reply{}, api.Refused(api.ExitUnavailable, "%s. %s Restore other snapshots, or add --force to accept this", v.Mismatch(), restoreLosses)
	}
	return t.commitChange(ctx, v.AcceptMismatch())
}
