package command

import (
	"errors"
	"fmt"
	"slices"
	"strings"

	"warren/management/api"
	"warren/management/definitions"
)

// appliedUpdates returns the changes that an import has made, and a line for each. previews has all that it has planned.
func (t changeTask) appliedUpdates(p *definitions.Plan, previews []api.QueueChange) (updates []api.QueueChange, lines []string) {
	applied := p.AppliedUpdates()
	for i := range previews[:min(applied+1, len(previews))] {
		t.changes().addOutcome(&previews[i])
	}

	// A change can fail after its commit. If it has an entry in the trash, it is removing messages.
	if applied < len(previews) && previews[applied].Trash != "" {
		applied++
	}

	for _, update := range p.Updates()[:applied] {
		lines = append(lines, "Updated: "+update)
	}
	return previews[:applied], lines
}

func (t changeTask) describeAppliedUpdates(p *definitions.Plan, previews []api.QueueChange) []string {
	updates, lines := t.appliedUpdates(p, previews)
	lines = append(lines, describeUpdates(updates)...)

	if slices.ContainsFunc(updates, func(u api.QueueChange) bool { return len(u.Former) > 0 }) {
		lines = append(lines, "The queues also accept their old declarations. Once all clients use the new ones, run change_queue --finish --all for each vhost.")
	}
	return lines
}

// explainStoppedImport adds the changed queues to the error of an import, because a repetition no longer lists them.
// A response truncates a long error, so the total and the removals come first.
func (t changeTask) explainStoppedImport(err error, p *definitions.Plan, previews []api.QueueChange) error {
	updates, updated := t.appliedUpdates(p, previews)
	e, isRefusal := errors.AsType[*api.Error](err)
	if !isRefusal || len(updates) == 0 {
		return err
	}

	head := []string{e.Reason, "These changes stay in effect. The commands timeline and list_trash also show them.", describeTotal(updates)}
	return api.Refused(e.Exit, "%s", strings.Join(slices.Concat(head, describeRemovals(updates), updated, groupNotes(updates)), "\n"))
}

// describeUpdates returns the lines of an import about the effects on the existing queues that it changes.
func describeUpdates(updates []api.QueueChange) []string {
	if len(updates) == 0 {
		return nil
	}
	return slices.Concat(describeRemovals(updates), groupNotes(updates), []string{describeTotal(updates)})
}

func describeRemovals(updates []api.QueueChange) (lines []string) {
	for i := range updates {
		if u := &updates[i]; u.Removed > 0 {
			lines = append(lines, fmt.Sprintf("Remove: messages of %s: %s", describeQueueOf(u), describeRemoved(u)))
		}
	}
	return append(lines, describeTrashEntries(updates)...)
}

func describeQueueOf(u *api.QueueChange) string {
	return fmt.Sprintf("queue '%s' in vhost '%s'", u.Name, u.VHost)
}

// describeTrashEntries only counts the entries that are probably empty, of which an import can make thousands.
func describeTrashEntries(updates []api.QueueChange) (lines []string) {
	var others uint64
	for i := range updates {
		switch u := &updates[i]; {
		case u.Trash == "":
		case u.Removed == 0:
			others++
		default:
			lines = append(lines, fmt.Sprintf("Trash: entry %s keeps %s from %s. To bring them back, lift the limit and use undo.", u.Trash, describeTrashed(u), describeQueueOf(u)))
		}
	}

	if others > 0 {
		lines = append(lines, fmt.Sprintf("Trash: no excess was counted in %s with a lower limit. If there was any, list_trash shows it.", formatCount(others, "queue")))
	}
	return lines
}

// groupNotes returns each note once, with the first queue that has it and the number of the others.
func groupNotes(updates []api.QueueChange) (lines []string) {
	var notes []string
	queues := map[string][]*api.QueueChange{}
	for i := range updates {
		for _, note := range updates[i].Notes {
			if queues[note] == nil {
				notes = append(notes, note)
			}
			queues[note] = append(queues[note], &updates[i])
		}
	}

	for _, note := range notes {
		affected := describeQueueOf(queues[note][0])
		if others := len(queues[note]) - 1; others > 0 {
			affected += fmt.Sprintf(" and %d more", others)
		}
		lines = append(lines, fmt.Sprintf("Note: %s: %s", affected, note))
	}
	return lines
}

func describeTotal(updates []api.QueueChange) string {
	removed := map[string]int64{}
	for _, u := range updates {
		removed[u.RemovedTo] += u.Removed
	}

	var parts []string
	for _, to := range []string{api.RemovedToNowhere, api.RemovedToTrash, api.RemovedToDeadLetterExchange} {
		if removed[to] > 0 {
			parts = append(parts, describeCount(removed[to], to))
		}
	}
	if len(parts) == 0 {
		parts = []string{"no messages to remove"}
	}
	return fmt.Sprintf("Total: %s; %s", formatCount(uint64(len(updates)), "queue"), strings.Join(parts, "; "))
}
