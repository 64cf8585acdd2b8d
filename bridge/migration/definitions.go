package migration

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"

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
		parametersSection(), {"global_parameters", []string{"name"}},
		{"policies", []string{"vhost", "name"}}, {"exchanges", []string{"vhost", "name"}}, {"queues", []string{"vhost", "name"}},
		{"bindings", []string{"vhost", "source", "destination", "destination_type", "routing_key", "arguments"}},
	}
}

func parametersSection() section {
	return section{"parameters", []string{"vhost", "component", "name"}}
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
	if string(lists["product_name"]) != `"Warren"` {
		narrowPolicies(all, strings.Trim(string(lists["rabbit_version"]), `"`))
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
	own := definitions.Of(v)
	own.Product = "Warren"       // its policies are not narrowed
	file, _ := json.Marshal(own) // it consists of JSON's types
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

// isLink reports whether d defines a shovel or federation.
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

func onlyLinks(all []definition) []definition {
	return slices.DeleteFunc(slices.Clone(all), func(d definition) bool { return !d.isLink() })
}

func withoutLinks(all []definition) []definition {
	return slices.DeleteFunc(slices.Clone(all), definition.isLink)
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
	return slices.ContainsFunc(all, d.matcher())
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
	broker, err := remote.product(ctx)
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
	ours = slices.DeleteFunc(slices.Clone(ours), func(d definition) bool {
		if !exists[d.identity()] && known[d.identityDigest()] && !d.isContainer() && !d.belongsTo(restored) {
			if deleted++; d.section.name == "users" {
				excluded = append(excluded, d.text("name"))
			}
			return true
		}
		if !exists[d.identity()] && d.policy() != nil {
			if why := d.exportObstacle(broker, ours, theirs); why != "" {
				notes = append(notes, fmt.Sprintf("Did not create the policy '%s' in vhost '%s', because %s.", d.text("name"), d.text("vhost"), why))
				return true
			}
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
