package command

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"

	"warren/management/api"
	"warren/management/backup"
	"warren/management/client"
)

// makePlan finds out which parts of a backup the cluster needs, and tells the operator what kind of restore follows.
func (r *restore) makePlan(ctx context.Context, c *backup.Contents) error {
	l := r.line
	post, err := r.comparer(ctx, &c.Source)
	if err != nil {
		return err
	}
	r.plan, err = backup.NewPlan(c, r.mode(), post)
	switch {
	case errors.Is(err, backup.ErrNoFork):
		return client.Fail(api.ExitData, "Nothing can be rescued, because %v. Without --rescue, the command restores all definitions, "+
			"and all messages that are not in their queues.", err)
	case err != nil:
		return asDataError(err)
	case r.plan.Fork != nil:
		return r.announceRescue(&c.Source)
	case !r.plan.Related:
		r.warnAboutDuplicates(ctx, c.Queues)
	}
	l.summarizePoint(&c.Source)
	l.warnIfOutdated(&c.Source)
	return nil
}

// comparer returns nil if the backup is too old for a comparison.
func (r *restore) comparer(ctx context.Context, source *backup.Source) (backup.Post, error) {
	if source.Cluster == "" {
		return nil, nil
	}
	status, err := r.line.FetchNodeStatus(ctx)
	if err != nil {
		return nil, err
	}
	if status.Standby.IsPassive() { // it could hold all messages, which would pass for success
		if !r.line.Switch("dry-run") {
			return nil, client.Fail(api.ExitData, "This cluster's role is %s. Run the restore on the primary.\nNothing was changed.", status.Standby.Role)
		}
		r.line.warn("this cluster's role is %s, so it would refuse the restore. Only a dry run on the primary shows what is missing there.", status.Standby.Role)
	}
	return func(path string, body []byte) ([]byte, error) { return r.post(ctx, path, body) }, nil
}

func (r *restore) mode() backup.Mode {
	switch {
	case r.line.Switch("rescue"):
		return backup.Rescue
	case r.line.Switch("everything"):
		return backup.Everything
	}
	return backup.Automatic
}

func (r *restore) announceRescue(source *backup.Source) error {
	l, f := r.line, r.plan.Fork
	if l.Switch("links") {
		return client.Fail(api.ExitUsage, "The backup is from this cluster's former primary, and a rescue restores no links. Omit --links, or add --everything.")
	}
	l.Print.Summaryf("The backup is from the primary that this cluster replaced at %s. Only messages, queues, exchanges and vhosts that never arrived here are rescued.\n"+
		"Users, permissions, policies and links stay as they are. --everything restores the whole backup instead.", backup.FormatTime(f.PromotedMs))
	if f.PointMs == 0 {
		l.warn("the copy was incomplete at the promotion, so copied messages that were consumed since are restored too.")
	}
	if source.HasOnlyPositions() {
		l.warn("the backup is from an older version, so its messages are recognized by their positions alone. " +
			"If the former primary was recovered or started from restored disks, use --everything.")
	}
	return nil
}

// sendDefinitions sends the definitions that the plan selects.
func (r *restore) sendDefinitions(ctx context.Context, file []byte) error {
	if r.plan.Fork == nil {
		return r.sendTopology(ctx, file)
	}
	selected, err := r.plan.RescueDefinitions(r.onlyVHost(), r.queueNames)
	if err != nil {
		return client.Fail(api.ExitData, "The backup cannot be restored: %v", err)
	}
	whole := restore{line: r.line, allVHosts: true}
	return whole.sendTopology(ctx, selected)
}

// summarize says what was restored, and why the rest was skipped.
func (r *restore) summarize() {
	l, skipped := r.line, &r.plan.Skipped
	if l.Switch("dry-run") {
		l.Print.Summaryf("%d messages would be restored, except any that were already restored from this backup.", r.sentCount)
	} else {
		l.Print.Summaryf("%d messages restored; %d skipped as already restored.", r.enqueuedCount, r.sentCount-r.enqueuedCount)
	}
	r.summarizeLimits()
	if skipped.Present > 0 {
		l.Print.Summaryf("%d messages skipped, because they are still in their queues.", skipped.Present)
	}
	if skipped.Undone > 0 {
		l.Print.Summaryf("%d messages skipped, because an undo has brought back messages with the same content. --everything restores them too.", skipped.Undone)
	}
	if skipped.Streams > 0 {
		l.Print.Summaryf("%d messages skipped, because their streams have received them and still exist.", skipped.Streams)
	}
	for _, q := range skipped.Trimmed {
		l.Print.Summaryf("Retention has removed the oldest of them from %s. To get them back, save its newer messages, delete it, and repeat the command.", q.Printable())
	}
	if skipped.Copied > 0 {
		l.Print.Summaryf("%d messages skipped, because they had reached this cluster before its promotion.", skipped.Copied)
	}
	if r.mqttSent > 0 {
		l.Print.Summaryf("%d MQTT records restored; %d skipped as transient, superseded or already restored.", r.mqttAdded, r.mqttSent-r.mqttAdded)
	}
	for _, q := range skipped.Deleted {
		l.warn("skipped %s of %s, which was deleted after the promotion. To rescue what it missed, declare it and repeat the command.",
			formatCount(q.Messages, "message"), q.Printable())
	}
}

// summarizeLimits names the queues that could not keep what they were given.
func (r *restore) summarizeLimits() {
	hasDropped := false
	var uncounted []string
	for _, name := range slices.Sorted(maps.Keys(r.limited)) {
		q := r.limited[name]
		if q.dropped > 0 {
			r.line.Print.Summaryf("The length limit of %s has dropped %s.", name, formatCount(q.dropped, "message"))
			hasDropped = true
		}
		if q.deadLettered > 0 {
			r.line.Print.Summaryf("The length limit of %s has dead-lettered %s.", name, formatCount(q.deadLettered, "message"))
		}
		if q.isUncounted {
			uncounted = append(uncounted, name)
		}
	}

	if len(uncounted) > 0 {
		queues := uncounted[0]
		if others := len(uncounted) - 1; others > 0 {
			queues += fmt.Sprintf(" and %d more", others)
		}
		r.line.warn("the removals by the length limit of %s could not be counted. Check them with list_removals.", queues)
	}
	if hasDropped {
		r.line.warn("a length limit drops the messages that entered its queue first, also those that are not in the backup. " +
			"A queue takes each message of a backup only once. To get those back, raise the limit, save the queue's other messages, " +
			"delete it, and repeat the command.")
	}
}
