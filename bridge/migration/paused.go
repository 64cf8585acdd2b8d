package migration

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"maps"
	"net/url"
	"strconv"

	"warren/bridge/dial"
	"warren/bridge/migration/rounds"
	"warren/bridge/shovel"
	"warren/bridge/uri"
	"warren/fsm/meta"
	"warren/management/definitions"
)

// Every new or edited shovel or upstream is first recorded as paused. The record includes whether the link's
// source already existed in this cluster, because that cannot be determined later. Links start only from
// those records. A failure, a crash or a later change in RabbitMQ can therefore delay a link's start, but
// cannot change the position that it starts from.

// olderSourceKey is the key, in the record of a paused shovel, of the ID that its src-queue had in this
// cluster when the shovel was first seen. A stream with another ID was created after the shovel, and so all
// of its messages are newer than the shovel.
const olderSourceKey = "older_source"

// runningKey is set in the record of a paused shovel that is already running in this cluster, either with its
// former definition or without its dest-queue. If such a shovel is missing although its marker parameter
// exists, an operator has deleted it.
const runningKey = "running"

// pausedLink is a shovel or federation parameter from RabbitMQ that has not been set in this cluster yet.
type pausedLink struct {
	definition
	stored *meta.Parameter
}

func parsePausedLink(p *meta.Parameter) (l pausedLink, ok bool) {
	l.section, l.stored = parametersSection(), p
	ok = p != nil && json.Unmarshal([]byte(p.Value), &l.object) == nil
	return l, ok
}

func pausedLinks(v *meta.View) (all []pausedLink) {
	for _, p := range parametersWithPrefix(v, linkPrefix) {
		if l, ok := parsePausedLink(p); ok {
			all = append(all, l)
		}
	}
	return all
}

func queueIDString(q *meta.Queue) string { return strconv.FormatUint(uint64(q.ID), 10) }

// pauseLinks records changed links as paused. before must be a View from before the import of the other
// definitions of the same poll. A record is stored in its link's vhost, so that it is deleted with that
// vhost. If the vhost has not been imported yet, the record is stored in fallbackVHost.
func (s *Service) pauseLinks(ctx context.Context, before *meta.View, fallbackVHost string, links []definition) error {
	var ops []meta.Op
	v := s.Metadata.View()
	for _, d := range links {
		vhost, name := d.text("vhost"), linkPrefix+shortName(d.identity())
		if v.VHost(vhost) == nil || v.Parameter(fallbackVHost, component, name) != nil {
			vhost = fallbackVHost
		}
		record, source := maps.Clone(d.object), d.sourceQueue()
		if former, ok := parsePausedLink(v.Parameter(vhost, component, name)); ok && former.sourceQueue() == source {
			record[olderSourceKey] = former.text(olderSourceKey)
		} else if q := before.Queue(source.vhost, source.name); q != nil {
			record[olderSourceKey] = queueIDString(q)
		}
		if former, ok := (pausedLink{definition: d}).runningDefinition(v); ok && !former.isSelfDeleting() {
			record[runningKey] = true
		}
		ops = append(ops, meta.ParameterSet{Parameter: newParameter(vhost, name, record)})
	}
	return s.commit(ctx, ops)
}

// advanceLinks starts the paused shovels that run on both brokers. all holds RabbitMQ's definitions, and
// incomplete is true if some of them could not be imported.
func (s *Service) advanceLinks(ctx context.Context, all []definition, incomplete bool) (problems []string) {
	for _, l := range pausedLinks(s.Metadata.View()) {
		if err := s.advanceLink(ctx, l, all, incomplete); err != nil {
			problems = append(problems, l.describeLink()+" could not be started: "+errorLine(err))
		}
	}
	return problems
}

// advanceLink starts a paused link if it can run already. Otherwise it stops the link's former definition where
// necessary. A shovel that deletes itself is started only if it is an edit of a running shovel, and its
// record is never kept until the end of the migration.
func (s *Service) advanceLink(ctx context.Context, l pausedLink, all []definition, incomplete bool) (problem error) {
	v := s.Metadata.View()
	former, running := l.runningDefinition(v)
	switch {
	case l.text(runningKey) != "" && !running && l.hasMarker(v):
		return s.commit(ctx, []meta.Op{swapOp(l.stored, nil)})
	case !l.runsOnBothBrokers(all, v) || l.isSelfDeleting() && !running:
	case l.lacksSource(v): // the shovel would declare an ordinary queue
		problem = errors.New("this cluster lacks its stream")
	case incomplete && !l.isSelfDeleting() && !l.sourceQueue().isStream(v) && l.lacksDestination(all, v):
		// Start the shovel so that it collects the exchange's messages. It must not declare its dest-queue,
		// which would then lack its arguments.
		err := s.setLink(ctx, l.withPredeclaredDestination(), meta.ParameterSet{Parameter: l.marker()})
		if err == nil && l.text(runningKey) == "" {
			err = s.commit(ctx, []meta.Op{l.setRunningOp(true)})
		}
		return cmp.Or(err, errors.New("it waits for the import of its dest-queue"))
	default:
		problem = s.storeStartOffset(ctx, l)
		startStored := problem == nil
		mustWait := startStored && incomplete && l.sourceQueue().isStream(v) && s.isValidDefinition(l.definition)
		if mustWait { // waiting loses nothing, because a stream, unlike an exchange, keeps its messages
			problem = errors.New("it waits for the definitions that could not be imported")
		} else if startStored {
			problem = s.setLink(ctx, l, meta.ParameterSet{Parameter: l.marker()})
		}
		if problem == nil {
			return s.commit(ctx, []meta.Op{swapOp(l.stored, nil)})
		}
		stopFormer := former.sourceQueue() != l.sourceQueue() && l.hasFixedStart(v, startStored)
		if l.isSelfDeleting() && !mustWait {
			stopFormer = isInvalidDefinition(problem)
		}
		if !stopFormer {
			return problem
		}
	}
	var ops []meta.Op
	if marker := l.marker(); running {
		// Delete the former definition. It would run forever, or forward messages that also reach the new
		// source.
		ops = append(ops, meta.ParameterClear{VHost: marker.VHost, Component: shovel.Component, Name: l.text("name")},
			meta.ParameterClear{VHost: marker.VHost, Component: component, Name: marker.Name})
	}
	if l.isSelfDeleting() {
		ops = append(ops, swapOp(l.stored, nil))
	} else if l.text(runningKey) != "" {
		ops = append(ops, l.setRunningOp(false))
	}
	return errors.Join(problem, s.commit(ctx, ops))
}

// setRunningOp returns the change that adds or removes runningKey.
func (l pausedLink) setRunningOp(running bool) meta.Op {
	record := maps.Clone(l.object)
	delete(record, runningKey)
	if running {
		record[runningKey] = true
	}
	return swapOp(l.stored, record)
}

// hasFixedStart reports whether the shovel will forward all messages that reach its stream from now on,
// however late it starts. startStored is true if storeStartOffset has succeeded. That proves nothing for a
// malformed shovel, for which storeStartOffset does nothing.
func (l pausedLink) hasFixedStart(v *meta.View, startStored bool) bool {
	_, checkErr := shovel.Check("", "", []byte(l.parameter().Value))
	return l.sourceQueue().isStream(v) && (l.hasNewerSource(v) || startStored && checkErr == nil)
}

// hasNewerSource reports whether the src-queue, which must be in v, is newer than the shovel.
func (l pausedLink) hasNewerSource(v *meta.View) bool {
	source := l.sourceQueue()
	return l.text(olderSourceKey) != queueIDString(v.Queue(source.vhost, source.name))
}

func (l pausedLink) withPredeclaredDestination() pausedLink {
	value := maps.Clone(l.child("value"))
	value["dest-predeclared"] = true
	l.object = maps.Clone(l.object)
	l.object["value"] = map[string]any(value)
	return l
}

func (l pausedLink) parameter() meta.Parameter {
	return newParameter(l.text("vhost"), l.text("name"), l.child("value"))
}

func (s *Service) isValidDefinition(d definition) bool {
	_, err := definitions.Read(encodeDefinitions([]definition{d}), s.Metadata, "/")
	return err == nil
}

// marker returns the parameter that records that the migration has set this shovel. It distinguishes the
// shovel from a local one of the same name.
func (l pausedLink) marker() meta.Parameter {
	return newParameter(l.text("vhost"), startedPrefix+shortName(l.identity()), true)
}

func (l pausedLink) hasMarker(v *meta.View) bool {
	marker := l.marker()
	return v.Parameter(marker.VHost, component, marker.Name) != nil
}

// runningDefinition returns the shovel's current definition in this cluster, if the migration has set it.
func (l pausedLink) runningDefinition(v *meta.View) (_ definition, ok bool) {
	p := v.Parameter(l.text("vhost"), shovel.Component, l.text("name"))
	var value map[string]any
	if p == nil || !l.hasMarker(v) || json.Unmarshal([]byte(p.Value), &value) != nil {
		return definition{}, false
	}
	return definition{object{"component": shovel.Component, "value": value}, l.section}, true
}

func (s *Service) startLink(ctx context.Context, l pausedLink) error {
	if err := s.storeStartOffset(ctx, l); err != nil {
		return err
	}
	return s.setLink(ctx, l)
}

// setLink creates a paused link in this cluster. If the link is valid, firstOps are committed beforehand.
func (s *Service) setLink(ctx context.Context, l pausedLink, firstOps ...meta.Op) error {
	plan, err := definitions.Read(encodeDefinitions([]definition{l.definition}), s.Metadata, "/")
	if err != nil {
		return err
	}
	if err := s.commit(ctx, firstOps); err != nil {
		return err
	}
	return plan.Apply(ctx, importer)
}

// storeStartOffset stores the offset at which a shovel starts in this cluster's stream, so that the shovel skips no
// message that is published before it runs. It does nothing if the shovel already reads that stream, because
// the shovel then tracks its own offset.
func (s *Service) storeStartOffset(ctx context.Context, l pausedLink) error {
	v, source := s.Metadata.View(), l.sourceQueue()
	if !l.hasLocalSource() || !source.isStream(v) {
		return nil
	}
	if former, ok := l.runningDefinition(v); ok && former.hasLocalSource() && former.sourceQueue() == source {
		return nil
	}
	localURI, err := uri.Parse("amqp:///" + url.PathEscape(source.vhost))
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	conn, _, err := s.Dialer.Dial(ctx, []uri.URI{localURI}, dial.Identity{Name: rounds.Prefix + "start"})
	if err != nil {
		return err
	}
	defer conn.Close()
	return shovel.StoreStart(ctx, v, conn, l.parameter(), l.hasNewerSource(v))
}
