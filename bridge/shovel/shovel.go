// Package shovel implements dynamic shovels: links that are defined by a runtime parameter, and
// move the messages of a queue or an exchange to another broker or vhost.
package shovel

import (
	"context"
	"fmt"
	"strings"

	"warren/bridge"
	"warren/fsm/meta"
)

// Component is the component of the runtime parameters that define shovels.
const Component = "shovel"

// Check validates the value of a parameter, and returns the URIs and permissions that the shovel needs. An
// error names the invalid key.
func Check(_, _ string, value []byte) (bridge.Needs, error) {
	d, err := parseDefinition(value)
	if err != nil {
		return bridge.Needs{}, err
	}
	needs := bridge.Needs{Unsupported: d.unsupported}
	d.source.resolved().addNeeds(&needs, "read")
	d.destination.resolved().addNeeds(&needs, "write")
	return needs, nil
}

// addNeeds adds the URIs of an end, and the permissions that it always uses. The permission to
// declare a queue is checked only if the shovel has to declare it.
func (e *end) addNeeds(needs *bridge.Needs, permission string) {
	for _, u := range e.uris {
		needs.URIs = append(needs.URIs, bridge.KeyedURI{Key: e.prefix + "uri", URI: u})
		if !u.IsLocal() || u.HasLogin() {
			continue
		}
		needs.Uses = append(needs.Uses, bridge.Use{Key: e.prefix + "uri", VHost: u.VHost()})
		use := bridge.Use{VHost: u.VHost(), Resource: "exchange", Name: "amq.default", Permission: permission}
		switch {
		case e.queue != "":
			if use.Key = e.prefix + "queue"; permission == "read" {
				use.Resource, use.Name = "queue", e.queue
			}
		case e.exchange != nil:
			if use.Key = e.prefix + "exchange"; *e.exchange != "" {
				use.Name = *e.exchange
			}
		default:
			continue
		}
		if e.isAMQP10() {
			use.Key = e.prefix + "address"
		}
		needs.Uses = append(needs.Uses, use)
	}
}

// Links returns one link for each parameter.
func Links(v *meta.View) (links []bridge.Link) {
	for p := range v.Parameters(Component) {
		links = append(links, newLink(p))
	}
	return links
}

func newLink(p *meta.Parameter) bridge.Link {
	link := bridge.Link{ID: bridge.ID{Kind: bridge.Shovel, VHost: p.VHost, Name: p.Name}, Definition: p.Value, User: p.User}
	d, err := parseDefinition([]byte(p.Value))
	if err != nil {
		link.Run = failingRun(fmt.Errorf("the definition is invalid: %w", err))
		return link
	}
	link.Fields = map[string]string{}
	d.source.describe(link.Fields)
	d.destination.describe(link.Fields)
	if d.unsupported != nil {
		link.Run = failingRun(d.unsupported)
		return link
	}
	s := &shovel{id: link.ID, user: p.User, definition: d}
	link.Run, link.ReconnectDelay = s.run, d.reconnectDelay
	link.KeepsEncoding = d.source.protocol != protocol091 || d.destination.protocol != protocol091
	if d.source.exchange != nil {
		// Remove is used only if the link's record names no buffer, as in those that earlier releases
		// stored. Otherwise CleanupLink provides the clean-up.
		link.Remove = func(ctx context.Context, h bridge.Host) error { return removeBuffers(ctx, h, []*buffer{s.buffer(h)}) }
	}
	for _, e := range []*end{d.destination.resolved(), d.source.resolved()} {
		if u := e.uris[0]; e.queue != "" && u.IsLocal() && u.VHost() == p.VHost {
			link.Queue = e.queue
		}
	}
	if e := d.destination.resolved(); e.uris[0].IsLocal() && e.queue != "" {
		link.Destination = bridge.Destination{VHost: e.uris[0].VHost(), Queue: e.queue}
	} else if e.uris[0].IsLocal() && e.exchange != nil {
		link.Destination = bridge.Destination{VHost: e.uris[0].VHost(), Exchange: *e.exchange}
	}
	return link
}

func failingRun(err error) func(context.Context, bridge.Host) error {
	return func(context.Context, bridge.Host) error { return err }
}

// describe adds an end to the fields of a status.
func (e *end) describe(fields map[string]string) {
	name := strings.NewReplacer("-", "_").Replace
	fields[name(e.prefix+"protocol")], fields[name(e.prefix+"uri")] = e.protocol, e.uris[0].String()
	for _, f := range e.addressFields() {
		fields[name(f.Key)] = f.Value.(string)
	}
}
