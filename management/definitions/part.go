package definitions

import (
	"encoding/json"
	"fmt"
	"slices"

	"warren/fsm/meta"
)

// entryKey is what tells where a thing in a definitions file belongs.
type entryKey struct {
	Name        string `json:"name"`
	VHost       string `json:"vhost"`
	User        string `json:"user"`
	Source      string `json:"source"`
	Destination string `json:"destination"`
	To          string `json:"destination_type"`
	Component   string `json:"component"`
}

// Part is a file of what another one, which this product wrote, has of one vhost: all of it,
// or some of its queues. Of these the cluster has its own vhost, policies and bindings: a queue
// that is incomplete comes with its bindings, and the exchanges that they are from. Permissions are
// left out of users that are not there.
func Part(file []byte, v *meta.View, vhost string, queues []string) ([]byte, error) {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(file, &all); err != nil {
		return nil, err
	}
	queues, _ = cutContinued(queues)
	sections, missing := map[string][]json.RawMessage{}, slices.Clone(queues)
	hasVHost, sources := false, map[string]bool{} // exchanges
	for _, name := range []string{"vhosts", "permissions", "topic_permissions", "parameters", "policies", "queues", "bindings", "exchanges"} {
		var entries []json.RawMessage
		if err := json.Unmarshal(all[name], &entries); len(all[name]) > 0 && err != nil {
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
				keep = len(queues) == 0 || x.To == "queue" && slices.Contains(queues, x.Destination) && incomplete(v, vhost, x.Destination)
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

// incomplete reports whether a queue is missing, or a restore that made it was cut off.
func incomplete(v *meta.View, vhost, queue string) bool {
	_, marked := v.Setting(meta.Restoring(vhost, queue))
	return marked || v.Queue(vhost, queue) == nil
}

// Marks returns the changes to make before and after the import of a Part. In between, its queues
// count as incomplete even if they exist, so a repeated restore makes the rest of their bindings.
// A queue that is continued stays marked for the next piece.
func Marks(v *meta.View, vhost string, queues []string) (before, after []meta.Op) {
	queues, ending := cutContinued(queues)
	for _, queue := range queues {
		if !incomplete(v, vhost, queue) {
			continue
		}
		name := meta.Restoring(vhost, queue)
		if before = append(before, meta.SettingPut{Name: name}); slices.Contains(ending, queue) {
			after = append(after, meta.SettingDelete{Name: name})
		}
	}
	return before, after
}

// WithoutUser is a file without one of its users. What that one may do stays in it.
func WithoutUser(file []byte, name string) ([]byte, error) {
	var all map[string]json.RawMessage
	if err := json.Unmarshal(file, &all); err != nil {
		return nil, err
	}
	var users []json.RawMessage
	if err := json.Unmarshal(all["users"], &users); err != nil {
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
	all["users"] = b
	return json.Marshal(all)
}
