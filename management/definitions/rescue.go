package definitions

import (
	"encoding/json"
	"fmt"
	"slices"

	"warren/fsm/fork"
)

// Rescue selects the vhosts, exchanges and queues that a former primary got after its standby's last round, with their
// bindings. The promoted cluster has decided about everything else, so it selects no user, permission, policy or link.
type Rescue struct {
	AtFork, Now fork.Names // of the promoted cluster
	VHost       *string    // if set, the only vhost
	Queues      []string   // if any, the only queues of that vhost
}

// WasDeleted reports whether an object was deleted after the promotion.
func (r *Rescue) WasDeleted(n fork.Name) bool { return r.AtFork.Has(n) && !r.Now.Has(n) }

func (r *Rescue) isMissing(n fork.Name) bool { return !r.AtFork.Has(n) && !r.Now.Has(n) }

// Select returns the selected part of a backup's definitions.
func (r *Rescue) Select(file []byte) ([]byte, error) {
	var rawSections map[string]json.RawMessage
	if err := json.Unmarshal(file, &rawSections); err != nil {
		return nil, err
	}
	sections, missing := map[string][]json.RawMessage{"users": {}}, slices.Clone(r.Queues)
	hasVHost, sources := r.VHost == nil, map[string]bool{}
	for _, name := range []string{"vhosts", "queues", "bindings", "exchanges"} {
		var entries []json.RawMessage
		if err := json.Unmarshal(rawSections[name], &entries); err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
		for _, text := range entries {
			var x entryKey
			if err := json.Unmarshal(text, &x); err != nil {
				return nil, fmt.Errorf("%s: %w", name, err)
			}
			if name == "vhosts" {
				x.VHost = x.Name
			}
			if r.VHost != nil && x.VHost != *r.VHost {
				continue
			}
			keep := false
			switch name {
			case "vhosts":
				hasVHost, keep = true, r.isMissing(fork.VHostName(x.Name))
			case "queues":
				keep = r.selectsQueue(x.Name) && r.isMissing(fork.QueueName(x.VHost, x.Name))
				missing = slices.DeleteFunc(missing, func(q string) bool { return q == x.Name })
			case "bindings":
				keep = r.selectsBinding(&x)
				sources[x.Source] = sources[x.Source] || keep
			case "exchanges":
				keep = (len(r.Queues) == 0 || sources[x.Name]) && r.isMissing(fork.ExchangeName(x.VHost, x.Name))
			}
			if keep && !r.WasDeleted(fork.VHostName(x.VHost)) {
				sections[name] = append(sections[name], text)
			}
		}
	}
	if !hasVHost {
		return nil, fmt.Errorf("it has no vhost '%s'", *r.VHost)
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("it has no queue '%s' in vhost '%s'", missing[0], *r.VHost)
	}
	return json.Marshal(sections)
}

func (r *Rescue) selectsQueue(name string) bool {
	return len(r.Queues) == 0 || slices.Contains(r.Queues, name)
}

// selectsBinding also selects the bindings of new objects that exist, because an interrupted rescue may have created them.
func (r *Rescue) selectsBinding(x *entryKey) bool {
	source := fork.ExchangeName(x.VHost, x.Source)
	destination, selected := fork.ExchangeName(x.VHost, x.Destination), len(r.Queues) == 0
	if x.DestinationType == "queue" {
		destination, selected = fork.QueueName(x.VHost, x.Destination), r.selectsQueue(x.Destination)
	}
	if !selected || r.WasDeleted(source) || r.WasDeleted(destination) {
		return false
	}
	return !r.AtFork.Has(source) || !r.AtFork.Has(destination)
}
