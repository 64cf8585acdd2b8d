package migration

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"slices"
	"strconv"

	"warren/fsm/meta"
	"warren/management/definitions"
)

// importResult is the result of one poll's import.
type importResult struct {
	problems []string
	// failedVHosts lists the vhosts that could not be imported, or in which an exchange, a queue, a binding
	// or a policy could not be imported. This cluster may then discard messages that RabbitMQ would route.
	// While the list is not empty, Finish refuses to end the migration, and paused shovels delay their start
	// where that loses no messages.
	failedVHosts []string
}

func (r importResult) isIncomplete() bool { return len(r.failedVHosts) > 0 }

// importChanges imports the definitions that are new or have changed since the last call on any node. Each
// version of a definition is imported once, so a user or a binding that is later deleted in this cluster
// stays deleted. Definitions that fail are retried by the next call.
//
// If an exchange or a queue has changed, or is missing in this cluster, its bindings are imported again.
// Deleting an exchange or a queue deletes its bindings too, and RabbitMQ may have recreated them between two
// polls, so that they look unchanged.
func (s *Service) importChanges(ctx context.Context, v *meta.View, st *state, all []definition) (result importResult, _ error) {
	seen := readDigests(v, seenPrefix)
	var imported, links, policies, others []definition
	needsRebind, created, local := map[string]bool{}, map[string]bool{}, s.Metadata.View()
	for _, d := range all { // exchanges and queues precede the bindings
		isSeen, hasVHost := seen[d.contentDigest()], local.VHost(d.text("vhost")) != nil
		if (d.section.name == "exchanges" || d.section.name == "queues") && (!isSeen || hasVHost && !d.existsIn(local)) {
			needsRebind[d.identity()], created[d.identity()] = true, !d.existsIn(local)
		}
		switch {
		case isSeen && !d.belongsTo(needsRebind):
			imported = append(imported, d)
		case d.isLink():
			links = append(links, d)
		case d.policy() != nil:
			policies = append(policies, d)
		default:
			others = append(others, d)
		}
	}
	if len(links)+len(policies)+len(others) > 0 {
		// Remove the digests of the former versions before importing the new ones. Otherwise, if this call
		// crashed and RabbitMQ then reverted to a former version, that version would be skipped as already
		// imported.
		if err := s.commit(ctx, digestUpdateOps(s.Metadata.View(), st, seenPrefix, contentDigests(imported))); err != nil {
			return result, err
		}
	}
	if err := s.pauseLinks(ctx, v, st.stored.VHost, links); err != nil {
		return result, err
	}
	skipped, err := s.importAll(ctx, others)
	if err != nil || len(skipped) > 0 {
		others, skipped = s.importOneByOne(ctx, others, &result)
	}
	for _, d := range all {
		if err := d.checkQueueType(all); err != nil {
			result.problems, result.failedVHosts = append(result.problems, err.Error()), append(result.failedVHosts, d.text("vhost"))
		}
	}
	policies = s.importPolicies(ctx, policies, created, &result)
	result.problems = slices.Concat(result.problems, s.advanceLinks(ctx, all, result.isIncomplete()), skipped)
	latestView := s.Metadata.View() // read again: a concurrent poll may have recorded a definition that this poll has overwritten
	seen, known := map[digest]bool{}, readDigests(latestView, knownPrefix)
	for _, d := range slices.Concat(imported, links, policies, others) {
		seen[d.contentDigest()], known[d.identityDigest()] = true, true
	}
	return result, s.commit(ctx, append(digestUpdateOps(latestView, st, knownPrefix, known), digestUpdateOps(latestView, st, seenPrefix, seen)...))
}

// importAll imports definitions. skipped describes those that it has omitted, wholly or in part.
func (s *Service) importAll(ctx context.Context, all []definition) (skipped []string, _ error) {
	if len(all) == 0 {
		return nil, nil
	}
	plan, err := definitions.Read(encodeDefinitions(all), s.Metadata, "/")
	if err != nil {
		return nil, err
	}
	if len(plan.Changes()) > 0 {
		err = plan.Apply(ctx, importer)
	}
	return plan.Skipped, err
}

// importOneByOne imports one definition at a time, so that one failure does not delay the others. done lists
// the definitions that need no further attempt. missing describes the exchanges, queues and bindings that
// were left out.
func (s *Service) importOneByOne(ctx context.Context, all []definition, result *importResult) (done []definition, missing []string) {
	for _, d := range all {
		affectsRouting := d.isContainer() || d.section.name == "bindings"
		switch skipped, err := s.importAll(ctx, []definition{d}); {
		case err != nil:
			result.problems = append(result.problems, "a definition could not be imported: "+errorLine(err))
			if affectsRouting {
				result.failedVHosts = append(result.failedVHosts, cmp.Or(d.text("vhost"), d.text("name")))
			}
		case len(skipped) == 0 || !affectsRouting || d.existsIn(s.Metadata.View()):
			done = append(done, d)
		default:
			missing = append(missing, "not imported: "+stripLineNumbers(skipped[0]))
		}
	}
	return done, missing
}

// existsIn reports whether v has the vhost, exchange or queue that d defines.
func (d definition) existsIn(v *meta.View) bool {
	switch key := d.objectKey(); d.section.name {
	case "vhosts":
		return v.VHost(key.name) != nil
	case "exchanges":
		return v.Exchange(key.vhost, key.name) != nil
	case "queues":
		return v.Queue(key.vhost, key.name) != nil
	}
	return false
}

func contentDigests(all []definition) map[digest]bool {
	digests := map[digest]bool{}
	for _, d := range all {
		digests[d.contentDigest()] = true
	}
	return digests
}

func readDigests(v *meta.View, prefix string) map[digest]bool {
	all := map[digest]bool{}
	for _, p := range parametersWithPrefix(v, prefix) {
		var digests []byte
		_ = json.Unmarshal([]byte(p.Value), &digests) // cannot fail: digestUpdateOps encoded the value
		for d := range slices.Chunk(digests, digestBytes) {
			all[digest(d)] = true
		}
	}
	return all
}

// digestUpdateOps returns the operations that make the parameters with the given prefix hold exactly the
// digests in all. The digests are spread over buckets, so a new definition changes only one parameter.
func digestUpdateOps(v *meta.View, st *state, prefix string, all map[digest]bool) (ops []meta.Op) {
	var buckets [digestBuckets][][]byte
	for d := range all {
		buckets[d[0]%digestBuckets] = append(buckets[d[0]%digestBuckets], d[:])
	}
	for i, bucket := range buckets {
		slices.SortFunc(bucket, bytes.Compare)
		p := newParameter(st.stored.VHost, prefix+strconv.Itoa(i), bytes.Join(bucket, nil))
		if old := v.Parameter(p.VHost, component, p.Name); old == nil && len(bucket) > 0 || old != nil && old.Value != p.Value {
			ops = append(ops, meta.ParameterSet{Parameter: p})
		}
	}
	return ops
}
