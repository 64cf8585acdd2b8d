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
