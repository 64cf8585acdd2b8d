package migration

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"warren/bridge/shovel"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/management/definitions"
)

// readsCopies reports whether d is a shovel from an exchange, or from a stream among the definitions.
// No queue keeps their messages for a paused shovel.
func (d definition) readsCopies(all []definition) bool {
	value := d.child("value")
	uris, err := uri.ParseList(value["src-uri"])
	if d.text("component") != shovel.Component || err != nil {
		return false
	}
	source := place{uris[0].VHost(), value.text("src-queue")}
	return value.text("src-exchange") != "" || slices.ContainsFunc(all, func(q definition) bool {
		return q.section.name == "queues" && q.place() == source && q.isStream()
	})
}

// runsOnBoth reports whether d is a shovel that reads an exchange or a stream of its own broker. No link
// carries those messages, so each broker forwards the ones that are published to it.
func (d definition) runsOnBoth(all []definition) bool {
	uris, _ := uri.ParseList(d.child("value")["src-uri"])
	return !slices.ContainsFunc(uris, func(u uri.URI) bool { return !u.IsLocal() }) && d.readsCopies(all)
}

// mayResume reports whether d is a paused shovel that can now run on both brokers. Its stream, or a vhost
// that it needs, may be newer than the shovel.
func (s *Service) mayResume(d definition, all []definition) bool {
	if !d.isLink() || s.Metadata.View().Parameter(d.text("vhost"), component, d.pausedName()) == nil || !d.runsOnBoth(all) {
		return false
	}
	_, err := definitions.Read(fileOf([]definition{d}), s.Metadata, "/")
	return err == nil
}

// pausedName returns the name of the parameter that keeps a paused link.
func (d definition) pausedName() string { return linkPrefix + shortName(d.identity()) }

// importLink starts a shovel that runs on both brokers. It returns the changes that pause any other
// link until the migration finishes, as it does one that this cluster refuses.
func (s *Service) importLink(ctx context.Context, d definition, all []definition) (ops []meta.Op, _ error) {
	paused := parameter(d.text("vhost"), d.pausedName(), d.object)
	if d.runsOnBoth(all) {
		if err := s.importAll(ctx, []definition{d}); !isFault(err) {
			return []meta.Op{meta.ParameterClear{VHost: paused.VHost, Component: component, Name: paused.Name}}, err
		}
	} else if s.wasStarted(d, all) {
		// The former definition would forward messages that a link also carries to the new source.
		ops = append(ops, meta.ParameterClear{VHost: paused.VHost, Component: shovel.Component, Name: d.text("name")})
	}
	return append(ops, meta.ParameterSet{Parameter: paused}), nil
}

// wasStarted reports whether the former definition of the shovel d was one that runs on both brokers.
// Otherwise a shovel of that name is this cluster's own.
func (s *Service) wasStarted(d definition, all []definition) bool {
	v := s.Metadata.View()
	if d.text("component") != shovel.Component || v.Parameter(d.text("vhost"), shovel.Component, d.text("name")) == nil {
		return false
	}
	if p := v.Parameter(d.text("vhost"), component, d.pausedName()); p != nil {
		var former definition // if this cluster refused it, its predecessor still runs
		return json.Unmarshal([]byte(p.Value), &former.object) == nil && former.runsOnBoth(all)
	}
	return readDigests(v, knownPrefix)[d.identityDigest()]
}

// isShovelBuffer reports whether d is the queue of a shovel's src-exchange, or its binding. A link would
// take the backlog away from the shovel.
func (d definition) isShovelBuffer() bool {
	return d.section.name == "queues" && strings.HasPrefix(d.text("name"), shovel.BufferPrefix) ||
		d.text("destination_type") == "queue" && strings.HasPrefix(d.text("destination"), shovel.BufferPrefix)
}
