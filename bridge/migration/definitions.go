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

	"warren/bridge/migration/policy"
	"warren/fsm/meta"
	"warren/management/definitions"
)

const (
	// importer is the author of the imported definitions in the list of changes.
	importer = "warren-migrate"

	digestBytes = 8
	// digestBuckets is the number of parameters across which the digests of imported definitions are spread.
	// definitionsMax is the number of digests that fit into them.
	digestBuckets  = 32
	definitionsMax = 150_000
)

// section is a list in a definitions file, with the keys that identify its entries.
type section struct {
	name string
	keys []string
}

// sections returns the sections of a definitions file, each after those that it depends on.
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

// inventory holds a broker's definitions, except the migration's own and the cluster's name and ID.
type inventory struct {
	broker policy.Broker
	defs   []definition
}

func parseDefinitions(file []byte) (inv inventory, _ error) {
	var lists map[string]json.RawMessage
	if err := json.Unmarshal(file, &lists); err != nil || lists["vhosts"] == nil {
		return inv, errors.New("the response is not a definitions file")
	}
	for _, s := range sections() {
		var entries []object
		if text := lists[s.name]; text != nil && json.Unmarshal(text, &entries) != nil {
			return inv, fmt.Errorf("the definitions' %s are not a list", s.name)
		}
		for _, o := range entries {
			name := o.text("name")
			if s.name == "queues" && strings.HasPrefix(name, localShovelPrefix) {
				continue // treated like the exclusive queues of other shovels, which the file omits
			}
			if !isMigrationObject(name) && !isMigrationObject(o.text("source")) && (s.name != "global_parameters" || name != "cluster_name" && name != "internal_cluster_id") {
				inv.defs = append(inv.defs, definition{o, s})
			}
		}
	}
	text := func(key string) string { return strings.Trim(string(lists[key]), `"`) }
	inv.broker = product{text("product_name"), text("rabbit_version")}.broker()
	inv.narrowPolicies()
	return inv, nil
}

// definitions returns the contents of RabbitMQ's definitions file, plus the internal exchanges, which that
// file omits. The internal exchanges include the relays through which downstream brokers get the messages of
// federated exchanges.
func (r rabbitMQ) definitions(ctx context.Context) (inventory, error) {
	file, err := r.request(ctx, http.MethodGet, definitionsPath, nil)
	if err != nil {
		return inventory{}, err
	}
	inv, err := parseDefinitions(file)
	if err != nil || inv.broker == policy.Warren {
		return inv, err
	}
	exchanges, err := r.listDefinitions(ctx, "exchanges")
	exchanges = slices.DeleteFunc(exchanges, func(d definition) bool {
		return d.text("internal") != "true" || strings.HasPrefix(d.text("name"), "amq.")
	})
	afterExchanges := slices.IndexFunc(inv.defs, func(d definition) bool { return d.section.name == "queues" || d.section.name == "bindings" })
	if afterExchanges < 0 {
		afterExchanges = len(inv.defs)
	}
	inv.defs = slices.Insert(inv.defs, afterExchanges, exchanges...)
	return inv, err
}

// listDefinitions returns all objects of a kind, "exchanges" or "queues", except the migration's own. The
// result includes those that a definitions file omits.
func (r rabbitMQ) listDefinitions(ctx context.Context, kind string) (all []definition, _ error) {
	entries, err := get[[]object](ctx, r, "/api/"+kind+"?disable_stats=true&columns=vhost,name,type,durable,auto_delete,internal,arguments")
	for _, o := range entries {
		if name := o.text("name"); name != "" && !isMigrationObject(name) {
			all = append(all, definition{o, section{kind, []string{"vhost", "name"}}})
		}
	}
	return all, err
}

func localDefinitions(v *meta.View) (inventory, error) {
	exported := definitions.Export(v)
	exported.Product = "Warren"       // keeps parseDefinitions from narrowing the policies
	file, _ := json.Marshal(exported) // cannot fail: exported contains only JSON types
	return parseDefinitions(file)
}

func encodeDefinitions(all []definition) []byte {
	lists := map[string][]object{}
	for _, d := range all {
		lists[d.section.name] = append(lists[d.section.name], d.object)
	}
	file, _ := json.Marshal(lists) // cannot fail: the entries were decoded from JSON
	return file
}

func (d definition) objectKey() objectKey { return objectKey{d.text("vhost"), d.text("name")} }

func (d definition) identity() string {
	var values []string
	for _, key := range d.section.keys {
		values = append(values, d.text(key))
	}
	return identity(d.section.name, values...)
}

// identity returns a definition's unique ID, built from its section and the values of the section's keys.
func identity(section string, values ...string) string {
	for _, value := range values {
		section += strconv.Quote(value)
	}
	return section
}

type digest [digestBytes]byte

func digestOf(text []byte) digest {
	sum := sha256.Sum256(text)
	return digest(sum[:])
}

func (d definition) contentDigest() digest  { return digestOf(encodeDefinitions([]definition{d})) }
func (d definition) identityDigest() digest { return digestOf([]byte(d.identity())) }

// isLink reports whether d defines a shovel or federation.
func (d definition) isLink() bool {
	return d.section.name == "parameters" && definitions.IsLink(d.text("component"))
}

// isSelfDeleting reports whether d is a shovel that deletes itself, and so must not run a second time.
func (d definition) isSelfDeleting() bool {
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

// belongsTo reports whether containers has the identity of d's vhost or, if d is a binding, of its source or
// destination.
func (d definition) belongsTo(containers map[string]bool) bool {
	vhost := d.text("vhost")
	return containers[identity("vhosts", vhost)] || containers[identity("exchanges", vhost, d.text("source"))] ||
		containers[identity(d.text("destination_type")+"s", vhost, d.text("destination"))]
}
