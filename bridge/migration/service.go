package migration

import (
	"context"
	"crypto/rand"
	"fmt"
	"slices"
	"strings"

	"warren/bridge/dial"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
)

// Service carries out the commands of warren migrate, on any node. It keeps no state.
type Service struct {
	Metadata interface {
		definitions.Cluster
		Current(context.Context) (meta.Current, error)
		Administer(context.Context, meta.Op) (changed bool, err error)
	}
	Manager interface {
		List(context.Context) ([]api.LinkStatus, error)
	}
	Clients interface {
		Consumers(ctx context.Context, vhost, queue string) []api.Consumer
	}
	Cluster interface {
		Figures(context.Context) []api.NodeInfo
		UniqueClusterName() string
	}
	Dialer *dial.Dialer
}

// currentMigration returns a current View and the migration's state. It fails if no migration is running.
func (s *Service) currentMigration(ctx context.Context) (*meta.View, *state, error) {
	current, err := s.Metadata.Current(ctx)
	if err != nil {
		return nil, nil, err
	}
	st := stateOf(current.View())
	if st == nil {
		return nil, nil, api.Refused(api.ExitUnavailable, "no migration is running: begin one with warren migrate start")
	}
	return current.View(), st, nil
}

func (s *Service) commit(ctx context.Context, ops []meta.Op) error {
	if len(ops) == 0 {
		return nil
	}
	_, err := s.Metadata.AdministerAll(ctx, ops)
	return err
}

// updateState changes the state, unless another command has changed it since it was read.
func (s *Service) updateState(ctx context.Context, st *state, change func(*state)) (*state, error) {
	next := *st
	change(&next)
	op := swapOp(st.stored, next)
	changed, err := s.Metadata.Administer(ctx, op)
	if err == nil && !changed {
		err = api.Refused(api.ExitUnavailable, "another command has changed the migration; try again")
	}
	next.stored = &op.Parameter
	return &next, err
}

// Start imports RabbitMQ's definitions and starts the links, unless the plan has a blocking obstacle.
func (s *Service) Start(ctx context.Context, source api.MigrationSource, cluster definitions.Cluster) (result api.MigrationResult, _ error) {
	p, err := s.buildPlan(ctx, source, cluster)
	if err != nil {
		return result, err
	}
	if err := p.refusal(); err != nil {
		return result, err
	}
	st := state{
		ID: strings.ToLower(rand.Text()[:12]), Source: p.source, OwnUsers: p.localOnlyUsers(),
		CopiesStreams: true, MayHaveCompressedBatches: p.mayHaveCompressedBatches,
	}
	if err := p.importPlan.Apply(ctx, importer); err != nil {
		return result, err
	}
	v := s.Metadata.View()
	if stateOf(v) == nil { // an interrupted command may have left records
		if err := s.commit(ctx, append(removeRecords(v), p.assessment.acceptOps...)); err != nil {
			return result, err
		}
		if err := s.pauseLinks(ctx, p.view, stateVHost(v), onlyLinks(p.remoteDefs.defs)); err != nil {
			return result, err
		}
	}
	created, err := s.Metadata.Administer(ctx, meta.ParameterSwap{Parameter: newParameter(stateVHost(v), stateName, st)})
	if err != nil {
		return result, err
	}
	if !created {
		return result, api.Refused(api.ExitUnavailable, "another migration has just started")
	}
	v, startedState, err := s.currentMigration(ctx)
	if err == nil {
		var imported importResult
		imported, err = s.synchronize(ctx, v, startedState)
		result.Notes = imported.problems
	}
	if err != nil {
		return result, fmt.Errorf("the migration has started, but its links have not yet; see warren migrate status: %w", err)
	}
	result.Notes = slices.Concat(result.Notes, titledList("Accepted risks:", p.assessment.risks.lines()), titledList("Left out:", p.LeftOut))
	result.Notes = append(result.Notes, fmt.Sprintf("Imported %s, and linked %s.",
		pluralize(len(p.Changes), "definition"), pluralize(len(recordsOf(s.Metadata.View())), "queue")))
	return result, nil
}

// stateVHost returns the vhost for the records that belong to no queue: the default one, or else the first.
func stateVHost(v *meta.View) string {
	if v.VHost("/") == nil {
		for vhost := range v.VHosts() {
			return vhost.Name
		}
	}
	return "/"
}

// removeRecords returns the operations that remove all parameters of a migration except its state.
func removeRecords(v *meta.View) (ops []meta.Op) {
	for p := range v.Parameters(component) {
		if p.Name != stateName {
			ops = append(ops, meta.ParameterClear{VHost: p.VHost, Component: component, Name: p.Name})
		}
	}
	return ops
}

// Switch makes the links of the selected queues move messages to this cluster.
func (s *Service) Switch(ctx context.Context, selection api.MigrationSelection) (api.MigrationResult, error) {
	v, st, err := s.currentMigration(ctx)
	if err != nil {
		return api.MigrationResult{}, err
	}
	pollCtx, cancel := context.WithTimeout(ctx, queryTimeout)
	defer cancel()
	_, _ = s.synchronize(pollCtx, v, st) // if RabbitMQ does not respond, the routes of the last poll apply
	if v, st, err = s.currentMigration(ctx); err != nil {
		return api.MigrationResult{}, err
	}
	notes, err := s.setSide(ctx, v, st, selection, queueRecord{Side: api.SideWarren}, "Warren")
	return api.MigrationResult{Notes: notes}, err
}

// Back creates this cluster's new definitions in RabbitMQ, and makes the links of the selected queues move
// messages to RabbitMQ.
func (s *Service) Back(ctx context.Context, selection api.MigrationSelection) (result api.MigrationResult, _ error) {
	v, st, err := s.currentMigration(ctx)
	if err != nil {
		return result, err
	}
	if result.Notes, err = exportNewDefinitions(ctx, v, st, s.rabbitMQ(st.Source)); err != nil {
		return result, fmt.Errorf("no side was changed, because the new definitions could not be created in RabbitMQ: %w", err)
	}
	if _, err := s.synchronize(ctx, v, st); err != nil { // links the queues that were exported
		return result, err
	}
	if v, _, err = s.currentMigration(ctx); err != nil {
		return result, err
	}
	notes, err := s.setSide(ctx, v, st, selection, queueRecord{Side: api.SideRabbitMQ, Returning: true}, "RabbitMQ")
	result.Notes = append(result.Notes, notes...)
	return result, err
}

// setSide gives the selected queues the Side and Returning values of target, and returns notes for the
// operator. broker is the display name of that side.
func (s *Service) setSide(ctx context.Context, v *meta.View, st *state, selection api.MigrationSelection, target queueRecord, broker string) (notes []string, _ error) {
	records, err := withNewSides(v, selection, target)
	if err != nil {
		return nil, err
	}
	var ops []meta.Op
	var followers, streams, gaps queueNotes
	moving := map[objectKey]bool{}
	for _, r := range records {
		key := r.objectKey()
		old, _ := recordOf(v, key)
		switch selected := isSelected(selection, r); {
		case r.Stream && selected && target.Side != r.Side:
			streams.add(key, "a stream is copied only to Warren, so RabbitMQ lacks the messages that were published on Warren")
		case r.Stream:
		case selected:
			moving[key] = true
		case r.Side != old.Side && r.Side == target.Side:
			moving[key] = true
			followers.add(key, fmt.Sprintf("retries follow the work queue '%s'", r.Follows))
		}
		if err := r.obstacle(target.direction()); err != nil && moving[key] && old.Side != target.Side {
			gaps.add(key, err.Error())
		}
		if r != old {
			ops = append(ops, meta.ParameterSet{Parameter: newParameter(key.vhost, r.stored.Name, r)})
		}
	}
	a := s.rabbitMQ(st.Source).assessMove(ctx, v, moving, target.direction())
	if obstacles := append(a.obstacles.lines(), gaps.lines()...); len(obstacles) > 0 {
		return nil, api.Refused(api.ExitUnavailable, "no side was changed, because messages could be lost; remove the cause, or name only other queues:\n%s", formatList(obstacles))
	}
	if risks := a.risks.lines(); len(risks) > 0 && !selection.AcceptRisk {
		return nil, api.Refused(api.ExitUnavailable, "no side was changed; remove these risks, or add --accept-risk:\n%s", indent(risks))
	}
	notes = slices.Concat(titledList("Accepted risks:", a.risks.lines()), followers.lines(), streams.lines())
	notes = append(notes, fmt.Sprintf("The messages of %s now go to %s.", pluralize(len(moving), "queue"), broker))
	return notes, s.commit(ctx, append(a.acceptOps, ops...))
}

func isSelected(selection api.MigrationSelection, r queueRecord) bool {
	return (selection.VHost == "" || r.stored.VHost == selection.VHost) && (len(selection.Queues) == 0 || slices.Contains(selection.Queues, r.Queue))
}

// withNewSides returns all records, after the selected queues and their retry queues have changed sides. A retry
// queue that is named without its work queues stops following them.
func withNewSides(v *meta.View, selection api.MigrationSelection, target queueRecord) ([]queueRecord, error) {
	records := recordsOf(v)
	for _, name := range selection.Queues {
		if !slices.ContainsFunc(records, func(r queueRecord) bool { return r.Queue == name && isSelected(selection, r) }) {
			return nil, api.Refused(api.ExitUnavailable, "the migration has no queue '%s' there, so no side was changed; warren migrate status lists the queues", name)
		}
	}
	if selection.VHost != "" && v.VHost(selection.VHost) == nil {
		return nil, meta.NoVHost(selection.VHost)
	}
	local, err := localDefinitions(v)
	if err != nil {
		return nil, err
	}
	graph, named := local.deadLetterGraph(), len(selection.Queues) > 0
	for range 2 { // the first pass reveals the named queues that would follow others away from the target
		for i, r := range records {
			if isSelected(selection, r) && !r.Stream {
				records[i].Side, records[i].Returning = target.Side, target.Returning
			}
		}
		graph.followWorkQueues(records)
		for i, r := range records {
			if named && isSelected(selection, r) && !r.Stream && (r.Side != target.Side || r.Split || r.Follows == "" && len(selection.Queues) == 1) {
				records[i].Independent = true
			}
		}
	}
	return records, nil
}

func pluralize[N int | int64 | uint64](n N, noun string) string {
	if n == 1 {
		return "1 " + noun
	}
	return fmt.Sprintf("%d %ss", n, noun)
}

// formatList formats at most problemsMax lines, followed by the number of omitted lines.
func formatList(lines []string) string {
	if omitted := len(lines) - problemsMax; omitted > 0 {
		lines = append(lines[:problemsMax:problemsMax], fmt.Sprintf("and %d more", omitted))
	}
	return indent(lines)
}

func indent(lines []string) string { return "  " + strings.Join(lines, "\n  ") }

// titledList returns a note with all lines under a title, or no note if there are no lines.
func titledList(title string, lines []string) []string {
	if len(lines) == 0 {
		return nil
	}
	return []string{title + "\n" + indent(lines)}
}
