package report

import (
	"fmt"

	"warren/management/api"
)

// listEntryBytes is the memory of a channel or a consumer in a list, with the copies for filtering and sorting. That is
// about as much as the object itself takes, so a node that a leak has filled cannot list it.
const listEntryBytes = 1 << 10

// CheckChannelList returns an error if this node has no memory to list its channels.
func (cs *Clients) CheckChannelList() error {
	return cs.checkListSize("channels", int(cs.Frontend.Stats().Channels))
}

// CheckConsumerList returns an error if this node has no memory to list its consumers.
func (cs *Clients) CheckConsumerList() error {
	return cs.checkListSize("consumers", int(cs.Frontend.Stats().Consumers))
}

func (cs *Clients) checkListSize(objects string, count int) error {
	if cs.Backstop.Affords(count * listEntryBytes) {
		return nil
	}
	return fmt.Errorf("node %s has too little memory to list its %d %s; find the application with "+
		"'warren ctl list_connections name user channels' or 'warren ctl list_queues name consumers', and close its connections", cs.Name, count, objects)
}

// mayList reports whether this node contributes to a list. If not, it is omitted like one that does not respond.
func (cs *Clients) mayList(objects string, count int) bool {
	err := cs.checkListSize(objects, count)
	if err != nil {
		cs.Peers.Log.Warn("this node is omitted from a listing", "err", err)
	}
	return err == nil
}

func (cs *Clients) localChannels() []api.Channel {
	count := max(int(cs.Frontend.Stats().Channels), 0)
	if !cs.mayList("channels", count) {
		return nil
	}
	all := make([]api.Channel, 0, count)
	for c := range cs.OwnChannels {
		all = append(all, c)
	}
	return all
}
