package arguments

import (
	"warren/fsm/meta"
	"warren/fsm/queue"
)

// TrashingOf describes the messages that a tightened limit drops at once. e is the entry of its policy or change.
func TrashingOf(e *meta.TrashEntry) queue.Trashing {
	if e.Kind == meta.TrashedByChange {
		return queue.Trashing{Entry: e.ID, Cause: queue.ByChange, Author: e.Author}
	}
	return queue.Trashing{Entry: e.ID, Cause: queue.ByPolicy, Author: e.Author, Policy: e.Name}
}
