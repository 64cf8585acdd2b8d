package managementtest

import (
	"warren/management/api"
	"warren/mq"
)

// FirstConn and SecondConn are the names of the connections of a SampleNode.
const FirstConn, SecondConn = "127.0.0.1:46202 -> 127.0.0.1:5672", "[::1]:1 -> [::1]:5673"

// SampleNode returns a node with two connections, and users with different tags.
func SampleNode() *Node {
	return &Node{
		Tags: map[string][]string{
			"guest": {"administrator"}, "watch": {"monitoring"}, "mole": {"management"}, "plain": nil, "poet": {"impersonator"},
		},
		OpenConnections: []api.Connection{
			{
				Name: SecondConn, User: "mole", NodeID: "b", Node: "node2",
				ClientProperties: api.Properties(mq.Table{{Key: "connection_name", Value: "dig"}}), UserProvidedName: "dig",
			},
			{Name: FirstConn, User: "guest", VHost: "/", NodeID: "a", Node: "node1", State: "running", Channels: 2, PeerHost: "127.0.0.1", PeerPort: 46202, ClientProperties: api.Properties(nil)},
		},
	}
}
