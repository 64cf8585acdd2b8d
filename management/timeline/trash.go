package timeline

import (
	"context"
	"slices"
	"time"

	"warren/management/api"
	"warren/management/diagnosis"
	"warren/management/role"
)

// trashWait limits how long the trash delays a search, which also works without a majority.
const trashWait = 3 * time.Second

// Trash reads the trash with a caller's permissions.
type Trash interface {
	// Select returns the entries that have messages of the selected queues, newest first. It describes only those queues.
	Select(ctx context.Context, caller api.Caller, selects func(kind, vhost, queue string) bool) ([]api.TrashEntry, error)
}

// reasonsOfEntry has the reasons with which messages leave their queue, by the kind of the entry that keeps them.
var reasonsOfEntry = map[string][]string{
	"purge":              {"purged"},
	"deleted_messages":   {"purged"},
	"policy":             {"max_length", "expired"},
	"queue_change":       {"max_length", "expired", "delivery_limit"},
	"deleted_queue":      {"queue_deleted"},
	"expired_queue":      {"queue_deleted"},
	"auto_deleted_queue": {"queue_deleted"},
	"deleted_exchange":   {"queue_deleted"},
	"deleted_vhost":      {"queue_deleted"},
	"delivery_limit":     {"delivery_limit"},
	"former_ttl":         {"expired"},
	"get":                {"rejected"},
	"no_destination":     {"dead_letter_unroutable", "unroutable"},
	"no_room":            {"dead_letter_destination_full"},
}

// loss is a way in which messages have left a queue.
type loss struct{ vhost, queue, reason string }

func lossesOf(v role.View, matches []Match, gaps []*Event) map[loss]bool {
	losses := map[loss]bool{}
	for _, m := range matches {
		if m.Kind == Dropped {
			losses[loss{m.VHost, m.Object, m.Reason}] = true
		}
	}

	for _, e := range gaps {
		if e.Kind == Dropped && isVisible(v, e) {
			losses[loss{e.VHost, e.Object, e.Reason}] = true
		}
	}
	return losses
}

// pointToTrash names the entries that may have the dropped messages of a search, recorded or not. The messages of the
// entries are not searched.
func (s *Service) pointToTrash(ctx context.Context, v role.View, caller api.Caller, matches []Match, gaps []*Event) (phrases []diagnosis.Phrase) {
	losses := lossesOf(v, matches, gaps)
	if s.Trash == nil || len(losses) == 0 || v.Unfiltered().TrashRetentionMs() == 0 {
		return nil
	}

	ctx, cancel := context.WithTimeout(ctx, trashWait)
	defer cancel()
	entries, err := s.Trash.Select(ctx, caller, func(kind, vhost, queue string) bool {
		return slices.ContainsFunc(reasonsOfEntry[kind], func(reason string) bool { return losses[loss{vhost, queue, reason}] })
	})
	if err != nil {
		return nil // the result of the search is true without the advice
	}

	for _, e := range entries[:min(len(entries), namedMax)] {
		var names []string
		for _, q := range e.Queues {
			names = append(names, q.Name)
		}
		phrases = append(phrases, diagnosis.NewPhrase(textInTrash, diagnosis.Values{"n": e.Messages, "names": joinNames(names), "id": e.ID}))
	}

	if len(entries) > namedMax {
		phrases = append(phrases, diagnosis.NewPhrase(textMoreInTrash, diagnosis.Values{}))
	}
	return phrases
}
