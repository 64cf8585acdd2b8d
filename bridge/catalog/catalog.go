// Package catalog lists the kinds of links and the components whose parameters configure them.
// The node and the management API use it so that they need not know each kind.
package catalog

import (
	"maps"
	"slices"
	"strings"

	"warren/bridge"
	"warren/bridge/federation"
	"warren/bridge/shovel"
	"warren/fsm/meta"
	"warren/mq"
)

// kinds has one function per kind of link, which derives those links from the metadata. The functions may
// read parameters, policies, queues, exchanges and bindings. They return no links if no parameter is set.
var kinds = []func(*meta.View) []bridge.Link{
	shovel.Links,
	federation.Links,
}

// components maps each component whose parameters operators can set to the function that validates them.
var components = map[string]func(component, vhost string, value []byte) (bridge.Needs, error){
	shovel.Component:             shovel.Check,
	federation.UpstreamComponent: federation.Check,
	federation.SetComponent:      federation.Check,
}

// Links returns all links that the metadata defines.
func Links(v *meta.View) (all []bridge.Link) {
	for _, links := range kinds {
		all = append(all, links(v)...)
	}
	return all
}

// CleanupLink returns a link whose purpose is to remove the resources listed in the record of a deleted link.
// It returns nil if there is no such link.
func CleanupLink(record *meta.Link) *bridge.Link {
	if record.ID.Kind == string(bridge.Shovel) {
		return shovel.CleanupLink(record)
	}
	return nil
}

// DependsOnTopology reports whether a change of queues, exchanges or bindings can change the result of Links.
// A shovel depends only on its parameter.
func DependsOnTopology(v *meta.View) bool {
	for p := range v.Parameters("") {
		if p.Component != shovel.Component {
			return true
		}
	}
	return false
}

// Components returns the sorted names of the components whose parameters operators can set.
func Components() []string { return slices.Sorted(maps.Keys(components)) }

// Check validates the value of a parameter, and returns the URIs and permissions that its links need.
func Check(component, vhost string, value []byte) (bridge.Needs, error) {
	check := components[component]
	if check == nil {
		return bridge.Needs{}, mq.Errorf(mq.PreconditionFailed, "component '%s' is not supported: use one of %s", component, strings.Join(Components(), ", "))
	}
	return check(component, vhost, value)
}
