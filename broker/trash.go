package broker

import "warren/broker/admin/trash"

// Trash returns the service that lists, brings back and erases removed messages.
func (b *Broker) Trash() *trash.Service { return b.trash }

// trashGroups implements trash.Options.Groups.
func (b *Broker) trashGroups() (groups []trash.Group) {
	for _, s := range b.allShards() {
		if _, isLocal := s.Group().Local(); !isLocal {
			groups = append(groups, s)
		}
	}
	return groups
}

// trashStreamGroups implements trash.Options.StreamGroups.
func (b *Broker) trashStreamGroups() (groups []trash.StreamGroup) {
	for _, s := range b.allShards() {
		if s.Streams() != nil {
			groups = append(groups, trash.StreamGroup{ID: s.Group(), Replica: s.Streams(), Leads: retentionGroup{shard: s}.Leads})
		}
	}
	return groups
}
