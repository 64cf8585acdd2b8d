package node

import (
	"warren/broker"
	"warren/cluster"
	"warren/mq"
)

// logDirectory implements logging.Directory.
type logDirectory struct {
	broker  *broker.Broker
	cluster *cluster.Cluster
}

// NodeName adds the ID to a name that several members have, as a replaced node and its successor do.
func (d logDirectory) NodeName(id string) string {
	name := d.findNodeName(id)
	for _, n := range d.broker.View().Nodes() {
		if name != "" && n.Name == name && string(n.ID) != id {
			return name + "/" + id
		}
	}
	return name
}

func (d logDirectory) findNodeName(id string) string {
	n := d.broker.View().NodeByID(mq.NodeID(id))
	if n != nil {
		return n.Name
	}
	for _, m := range d.cluster.Members() { // gossip also knows the nodes that are joining or were removed
		if m.ID == id {
			return m.Name
		}
	}
	return ""
}

// QueueName omits the default vhost.
func (d logDirectory) QueueName(id uint64) string {
	q := d.broker.View().QueueByID(mq.QueueID(id))
	switch {
	case q == nil:
		return ""
	case q.VHost == "/":
		return q.Name
	}
	return q.VHost + "/" + q.Name
}
