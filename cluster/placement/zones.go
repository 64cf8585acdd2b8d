package placement

import "slices"

// zonesMin is the number of zones from which a group can survive the loss of any one.
const zonesMin = 3

// Quota is the number of replicas that a group should have, and how many of them one zone may hold. A node
// without a zone counts towards no zone's limit.
type Quota struct {
	Size, PerZone int
}

// QuotaOf returns the quota of a group that should have rf replicas on the given nodes. Nodes that are down
// count, so that an outage never makes a group shrink.
//
// With three or more zones, the loss of any zone must leave a majority. That takes precedence over rf: five
// nodes in zones of three, one and one give groups of three. With two zones no placement achieves it, and each
// zone merely gets a copy.
func QuotaOf(nodes []Node, rf int) Quota {
	nodes = slices.DeleteFunc(slices.Clone(nodes), func(n Node) bool { return !n.isStaying() })
	var ids, names []string
	for _, n := range nodes {
		ids = append(ids, n.ID)
		if n.Zone != "" && !slices.Contains(names, n.Zone) {
			names = append(names, n.Zone)
		}
	}
	size := min(rf, len(nodes))
	switch {
	case len(names) == 2 && size > 1:
		return Quota{size, size - 1}
	case len(names) < zonesMin || size < tolerantSize:
		return Quota{size, size}
	}
	for zones := ZonesOf(nodes); ; size-- { // three replicas always fit
		if perZone := (size - 1) / 2; len(zones.Fill(nil, ids, perZone)) >= size {
			return Quota{size, perZone}
		}
	}
}

// Zones maps the IDs of nodes to their zones.
type Zones map[string]string

// ZonesOf returns the zones of nodes.
func ZonesOf(nodes []Node) Zones {
	zones := Zones{}
	for _, n := range nodes {
		zones[n.ID] = n.Zone
	}
	return zones
}

// Neighbors returns how many other nodes among ids are in the zone of id.
func (z Zones) Neighbors(id string, ids []string) (count int) {
	for _, other := range ids {
		if other != id && z[id] != "" && z[other] == z[id] {
			count++
		}
	}
	return count
}

// Fill returns ids, followed by as many of the candidates as fit within perZone nodes for each zone.
func (z Zones) Fill(ids, candidates []string, perZone int) []string {
	ids = slices.Clone(ids)
	for _, id := range candidates {
		if !slices.Contains(ids, id) && z.Neighbors(id, ids) < perZone {
			ids = append(ids, id)
		}
	}
	return ids
}
