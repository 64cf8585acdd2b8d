package migration

import (
	"bytes"
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"

	"warren/fsm/meta"
	"warren/management/definitions"
)

const (
	// importer is the author of the imported definitions in the list of changes.
	importer = "warren-migrate"

	digestBytes = 8
	// seenParameters is how many parameters share the digests, and definitionsMax how many digests fit.
	seenParameters = 32
	definitionsMax = 150_000
)

// section is a list in a definitions file, with the keys that identify its entries.
type section struct {
	name string
	keys []string
}

// sections are in the order of their dependencies.
func sections() []section {
	return []section{
		{"users", []string{"name"}}, {"vhosts", []string{"name"}},
		{"permissions", []string{"vhost", "user"}}, {"topic_permissions", []string{"vhost", "user", "exchange"}},
		{"parameters", []string{"vhost", "component", "name"}}, {"global_parameters", []string{"name"}},
		{"policies", []string{"vhost", "name"}}, {"exchanges", []string{"vhost", "name"}}, {"queues", []string{"vhost", "name"}},
		{"bindings", []string{"vhost", "source", "destination", "destination_type", "routing_key", "arguments"}},
	}
}

// definition is an entry of a definitions file.
type definition struct {
	object
	section section
}

// parseDefinitions returns a file's entries, except those of the migration and those that identify the cluster.
func parseDefinitions(file []byte) (all []definition, _ error) {
	var lists map[string]json.RawMessage
	if err := json.Unmarshal(file, &lists); err != nil || lists["vhosts"] == nil {
		return nil, errors.New("the response is not a definitions file")
	}
	for _, s := range sections() {
		var entries []object
		if text := lists[s.name]; text != nil && json.Unmarshal(text, &entries) != nil {
			return nil, fmt.Errorf("the definitions' %s are not a list", s.name)
		}
		for _, o := range entries {
			name := o.text("name")
			if !isOwn(name) && !isOwn(o.text("source")) && (s.name != "global_parameters" || name != "cluster_name" && name != "internal_cluster_id") {
				all = append(all, definition{o, s})
			}
		}
	}
	return all, nil
}

func (r rabbitMQ) definitions(ctx context.Context) ([]definition, error) {
	file, err := r.request(ctx, http.MethodGet, definitionsPath, nil)
	if err != nil {
		return nil, err
	}
	return parseDefinitions(file)
}

func localDefinitions(v *meta.View) ([]definition, error) {
	file, _ := json.Marshal(definitions.Of(v)) // it consists of JSON's types
	return parseDefinitions(file)
}

func fileOf(all []definition) []byte {
	lists := map[string][]object{}
	for _, d := range all {
		lists[d.section.name] = append(lists[d.section.name], d.object)
	}
	file, _ := json.Marshal(lists) // it was JSON
	return file
}

func (d definition) place() place { return place{d.text("vhost"), d.text("name")} }

func (d definition) identity() string {
	id := d.section.name
	for _, key := range d.section.keys {
		id += strconv.Quote(d.text(key))
	}
	return id
}

type digest [digestBytes]byte

func digestOf(text []byte) digest {
	sum := sha256.Sum256(text)
	return digest(sum[:])
}

func (d definition) contentDigest() digest  { return digestOf(fileOf([]definition{d})) }
func (d definition) identityDigest() digest { return digestOf([]byte(d.identity())) }

// isLink reports whether d defines a shovel or federation, which importLink imports.
func (d definition) isLink() bool {
	return d.section.name == "parameters" && definitions.IsLink(d.text("component"))
}

// isTemporary reports whether d is a shovel that deletes itself, and so must not run a second time.
func (d definition) isTemporary() bool {
	value := d.child("value")
	return d.isLink() && slices.ContainsFunc([]string{"src-delete-after", "delete-after", "src-delete-after-duration"}, func(key string) bool {
		return value.text(key) != "" && value.text(key) != "never"
	})
}

func (d definition) describeLink() string {
	return fmt.Sprintf("%s '%s' in vhost '%s'", d.text("component"), d.text("name"), d.text("vhost"))
}

func withoutLinks(all []definition) []definition {
	return slices.DeleteFunc(slices.Clone(all), definition.isLink)
}

// pausedLinks returns the shovels and federation that start when the migration finishes.
func pausedLinks(v *meta.View) (all []definition, names []string) {
	names = []string{}
	for _, p := range parameters(v, linkPrefix) {
		if d := (definition{section: section{name: "parameters"}}); json.Unmarshal([]byte(p.Value), &d.object) == nil {
			all, names = append(all, d), append(names, d.describeLink())
		}
	}
	return all, names
}

// importChanges imports the definitions that are new or changed since the last call, on any node.
// Each is imported once, so a user or a binding that is then deleted in this cluster stays deleted.
// problems describes those that this cluster cannot have; the next call tries them again.
func (s *Service) importChanges(ctx context.Context, v *meta.View, st *state, all []definition) (problems []string, err error) {
	seen := readDigests(v, seenPrefix)
	var ops []meta.Op
	var imported, changed []definition
	for _, d := range all {
		if seen[d.contentDigest()] && !s.mayResume(d, all) {
			imported = append(imported, d)
		} else {
			changed = append(changed, d)
		}
	}
	if err := s.importAll(ctx, withoutLinks(changed)); err != nil {
		changed = slices.DeleteFunc(changed, func(d definition) bool { // one fault must not hold up the others
			err := s.importAll(ctx, withoutLinks([]definition{d}))
			if err != nil {
				problems = append(problems, "a definition could not be imported: "+reason(err))
			}
			return err != nil
		})
	}
	changed = slices.DeleteFunc(changed, func(d definition) bool {
		if !d.isLink() || d.isTemporary() || s.Metadata.View().VHost(d.text("vhost")) == nil {
			return false
		}
		changes, err := s.importLink(ctx, d, all)
		if err != nil {
			problems = append(problems, d.describeLink()+" could not be started: "+reason(err))
		} else {
			ops = append(ops, changes...)
		}
		return err != nil
	})
	seen, known := map[digest]bool{}, readDigests(s.Metadata.View(), knownPrefix)
	for _, d := range append(imported, changed...) {
		seen[d.contentDigest()], known[d.identityDigest()] = true, true
	}
	return problems, s.commit(ctx, slices.Concat(ops, writeDigests(v, st, knownPrefix, known), writeDigests(v, st, seenPrefix, seen)))
}

func (s *Service) importAll(ctx context.Context, all []definition) error {
	if len(all) == 0 {
		return nil
	}
	plan, err := definitions.Read(fileOf(all), s.Metadata, "/")
	if err != nil || len(plan.Changes()) == 0 {
		return err
	}
	return plan.CarryOut(ctx, importer)
}

func readDigests(v *meta.View, prefix string) map[digest]bool {
	all := map[digest]bool{}
	for _, p := range parameters(v, prefix) {
		var digests []byte
		_ = json.Unmarshal([]byte(p.Value), &digests) // writeDigests wrote it
		for d := range slices.Chunk(digests, digestBytes) {
			all[digest(d)] = true
		}
	}
	return all
}

// writeDigests returns the changes that record the digests. A new definition changes one parameter.
func writeDigests(v *meta.View, st *state, prefix string, all map[digest]bool) (ops []meta.Op) {
	var shares [seenParameters][][]byte
	for d := range all {
		shares[d[0]%seenParameters] = append(shares[d[0]%seenParameters], d[:])
	}
	for i, share := range shares {
		slices.SortFunc(share, bytes.Compare)
		p := parameter(st.stored.VHost, prefix+strconv.Itoa(i), bytes.Join(share, nil))
		if old := v.Parameter(p.VHost, component, p.Name); old == nil && len(share) > 0 || old != nil && old.Value != p.Value {
			ops = append(ops, meta.ParameterSet{Parameter: p})
		}
	}
	return ops
}

// isContainer reports whether d defines a vhost, an exchange or a queue.
func (d definition) isContainer() bool {
	return slices.Contains([]string{"vhosts", "exchanges", "queues"}, d.section.name)
}

// belongsTo reports whether d's vhost, or an end of the binding d, is in a set of identities.
func (d definition) belongsTo(containers map[string]bool) bool {
	vhost := strconv.Quote(d.text("vhost"))
	return containers["vhosts"+vhost] || containers["exchanges"+vhost+strconv.Quote(d.text("source"))] ||
		containers[d.text("destination_type")+"s"+vhost+strconv.Quote(d.text("destination"))]
}

// policy returns the policy or operator policy that d defines, or nil.
func (d definition) policy() object {
	switch {
	case d.section.name == "policies":
		return d.object
	case d.text("component") == definitions.PolicyComponent:
		return d.child("value")
	}
	return nil
}

// limits reports whether d is a policy that could make one of the queues among some definitions discard messages.
func (d definition) limits(all []definition) bool {
	policy := d.policy()
	if discardingKey(policy) == "" || policy.text("apply-to") == meta.ApplyToExchanges {
		return false
	}
	pattern, err := meta.CompilePattern(policy.text("pattern"))
	return slices.ContainsFunc(all, func(q definition) bool {
		return q.section.name == "queues" && q.text("vhost") == d.text("vhost") && (err != nil || pattern.MatchString(q.text("name")))
	})
}

// discardingKey returns a key of a policy that discards stored messages, or "".
func discardingKey(policy object) string {
	for _, key := range []string{"max-length", "max-length-bytes", "message-ttl", "expires", "max-age"} {
		if policy.child("definition")[key] != nil {
			return key
		}
	}
	return ""
}

// exportNew creates in RabbitMQ the definitions that only this cluster has. It changes none that exists there.
// Of those that were deleted there, it restores only containers and their parts, which the messages need.
// It omits policies that could discard a backlog there, which the links may have kept from this cluster's limits.
func exportNew(ctx context.Context, v *meta.View, st *state, remote rabbitMQ) (notes []string, _ error) {
	theirs, err := remote.definitions(ctx)
	if err != nil {
		return nil, err
	}
	exists := map[string]bool{}
	for _, d := range theirs {
		exists[d.identity()] = true
	}
	ours, err := localDefinitions(v)
	if err != nil {
		return nil, err
	}
	excluded, known, deleted := slices.Clone(st.OwnUsers), readDigests(v, knownPrefix), 0
	restored := map[string]bool{}
	for _, d := range ours {
		restored[d.identity()] = d.isContainer() && !exists[d.identity()]
	}
	ours = slices.DeleteFunc(ours, func(d definition) bool {
		if !exists[d.identity()] && known[d.identityDigest()] && !d.isContainer() && !d.belongsTo(restored) {
			if deleted++; d.section.name == "users" {
				excluded = append(excluded, d.text("name"))
			}
			return true
		}
		if !exists[d.identity()] && d.limits(theirs) {
			notes = append(notes, fmt.Sprintf("Did not create the policy '%s' in vhost '%s', because its %s could discard messages in RabbitMQ: set it there if you need it.",
				d.text("name"), d.text("vhost"), discardingKey(d.policy())))
			return true
		}
		user := d.text("user")
		if d.section.name == "users" {
			if user = d.text("name"); !exists[d.identity()] && d.text("hashing_algorithm") == meta.HashPBKDF2 && !slices.Contains(excluded, user) {
				excluded, notes = append(excluded, user), append(notes, fmt.Sprintf("RabbitMQ cannot check the password of the user '%s': create that user there.", user))
			}
		}
		return exists[d.identity()] || d.isLink() || d.isShovelBuffer() || d.section.name == "global_parameters" || slices.Contains(excluded, user)
	})
	if deleted > 0 {
		notes = append(notes, fmt.Sprintf("Did not restore %s that RabbitMQ had earlier.", count(deleted, "deleted definition")))
	}
	if len(ours) == 0 {
		return notes, nil
	}
	_, err = remote.request(ctx, http.MethodPost, definitionsPath, fileOf(ours))
	return append(notes, fmt.Sprintf("Created %s in RabbitMQ.", count(len(ours), "definition"))), err
}
