package flowmap

import (
	"crypto/sha256"
	"fmt"
	"slices"
)

// nameBytesMax limits the name of a client. It is enough for a link that names objects of ordinary length.
const nameBytesMax = 300

// ClientName shortens a client's name for the map. Different names stay different.
func ClientName(name string) string {
	if len(name) <= nameBytesMax {
		return name
	}
	return fmt.Sprintf("%.100s… %.4x", name, sha256.Sum256([]byte(name)))
}

// Link is a shovel, a federation link or a migration link that publishes to a queue or, if Queue is empty, to an
// exchange.
type Link struct {
	Name            string // of its connections
	User            string
	Queue, Exchange string
}

// WithLinks returns the clients with a publisher for each link, even if the link has forwarded nothing. A link to
// a queue gets an edge to that queue, because the default exchange would join the paths of all such links.
// complete tells whether clients lists all connections.
func WithLinks(clients []Client, links []Link, complete bool) []Client {
	publishers := map[string][]int{}
	for i, c := range clients {
		if len(c.Exchanges) > 0 {
			publishers[c.Name] = append(publishers[c.Name], i)
		}
	}
	for _, l := range links {
		name := ClientName(l.Name)
		if publishers[name] == nil {
			idle := Client{Name: name, User: l.User, Exchanges: []string{l.Exchange}}
			if complete {
				idle.Rate = new(0.0)
			}
			publishers[name], clients = []int{len(clients)}, append(clients, idle)
		}
		for _, i := range publishers[name] {
			if c := &clients[i]; l.Queue != "" && slices.Contains(c.Exchanges, "") {
				c.Exchanges, c.Targets = slices.DeleteFunc(c.Exchanges, func(x string) bool { return x == "" }), []string{l.Queue}
			}
		}
	}
	return clients
}
