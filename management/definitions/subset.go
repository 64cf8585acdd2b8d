package definitions

import (
	"encoding/json"
	"fmt"
	"slices"

	"warren/fsm/meta"
)

// entryKey holds the fields that identify an entry of a definitions file.
type entryKey struct {
	Name            string `json:"name"`
	VHost           string `json:"vhost"`
	User            string `json:"user"`
	Source          string `json:"source"`
	Destination     string `json:"destination"`
	DestinationType string `json:"destination_type"`
	Component       string `json:"component"`
}

// Subset returns the part of a Warren export that belongs to one vhost. If queues is empty, the result has
// the whole vhost. Otherwise it has the named queues, and leaves the cluster's existing vhost, policies and
// bindings unchanged, except that an incomplete queue is returned with its bindings and their source
// exchanges. Permissions of users that do not exist are omitted.
func Subset(file []byte, v *meta.View, vhost string, queues []string) ([]byte, error) {
	var rawSections map[string]json.RawMessage
	if err := json.Unmarshal(file, &rawSections); err != nil {
		return nil, err
	}
	queues, _ = cutContinuationMarker(queues)
	sections, missing := map[string][]json.RawMessage{}, slices.Clone(queues)
	hasVHost, sources := false, map[string]bool{} // sources holds exchange names
	for _, name := range []string{"vhosts", "permissions", "topic_permissions", "parameters", "policies", "queues", "bindings", "exchanges"} {
		var entries []json.RawMessage
		if err := json.Unmarshal(rawSections[name], &entries); len(rawSections[name]) > 0 && err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		for _, text := range entries {
			var x entryKey
			if err := json.Unmarshal(text, &x); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			if name == "vhosts" {
				x.VHost = x.Name
				hasVHost = hasVHost || x.Name == vhost
			}
			if x.VHost != vhost {
				continue
			}
			keep := false
			switch name {
			case "vhosts":
				keep = len(queues) == 0 || v.VHost(vhost) == nil
			case "permissions", "topic_permissions":
				keep = len(queues) == 0 && v.User(x.User) != nil
			case "queues":
				keep = len(queues) == 0 || slices.Contains(queues, x.Name)
				missing = slices.DeleteFunc(missing, func(q string) bool { return q == x.Name })
			case "bindings":
				keep = len(queues) == 0 || x.DestinationType == "queue" && slices.Contains(queues, x.Destination) && isIncomplete(v, vhost, x.Destination)
				sources[x.Source] = sources[x.Source] || keep
			case "exchanges":
				keep = len(queues) == 0 || sources[x.Name]
			default:
				keep = len(queues) == 0
			}
			if keep {
				sections[name] = append(sections[name], text)
			}
		}
	}
	if !hasVHost {
		return nil, fmt.Errorf("it has no vhost '%s'", vhost)
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("it has no queue '%s' in vhost '%s'", missing[0], vhost)
	}
	return json.Marshal(sections)
}

// isIncomplete reports whether a queue is missing, or the restore that created it was interrupted.
func isIncomplete(v *meta.View, vhost, queue string) bool {
	_, marked := v.Setting(meta.RestoringSetting(vhost, queue))
	return marked || v.Queue(vhost, queue) == nil
}

// RestoreMarkers returns the changes to make before and after the import of a Subset. The first changes mark
// the queues as incomplete, so that a restore that is repeated after an interruption creates their remaining
// bindings. The second remove the marks, except from a queue whose bindings continue in the next piece.
func RestoreMarkers(v *meta.View, vhost string, queues []string) (before, after []meta.Op) {
	queues, completeQueues := cutContinuationMarker(queues)
	for _, queue := range queues {
		if !isIncomplete(v, vhost, queue) {
			continue
		}
		name := meta.RestoringSetting(vhost, queue)
		if before = append(before, meta.SettingPut{Name: name}); slices.Contains(completeQueues, queue) {
			after = append(after, meta.SettingDelete{Name: name})
		}
	}
	return before, after
}

// WithoutUser returns a file without one of its users. That user's permissions stay in the file.
func WithoutUser(file []byte, name string) ([]byte, error) {
	var sections map[string]json.RawMessage
	if err := json.Unmarshal(file, &sections); err != nil {
		return nil, err
	}
	var users []json.RawMessage
	if err := json.Unmarshal(sections["users"], &users); err != nil {
		return nil, fmt.Errorf("users: %w", err)
	}
	users = slices.DeleteFunc(users, func(user json.RawMessage) bool {
		var x entryKey
		return json.Unmarshal(user, &x) == nil && x.Name == name
	})
	b, err := json.Marshal(users)
	if err != nil {
		return nil, err
	}
	sections["users"] = b
	return json.Marshal(sections)
}
