package migration

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"warren/bridge/migration/policy"
	"warren/fsm/meta"
	"warren/internal/sortby"
)

// exportNew creates in RabbitMQ the definitions that only this cluster has. It does not change definitions
// that exist in RabbitMQ.
func exportNew(ctx context.Context, v *meta.View, st *state, remote rabbitMQ) (notes []string, _ error) {
	remoteDefs, err := remote.definitions(ctx)
	if err != nil {
		return nil, err
	}
	present, err := remote.policies(ctx, "") // includes the migration's own policies, which lift the delivery limit
	if err != nil {
		return nil, err
	}
	exchanges, err := remote.listDefinitions(ctx, "exchanges") // policies also apply to built-in exchanges and exclusive queues
	if err != nil {
		return nil, err
	}
	queues, err := remote.listDefinitions(ctx, "queues")
	if err != nil {
		return nil, err
	}
	localDefs, err := localDefinitions(v)
	if err != nil {
		return nil, err
	}
	missing, notes := selectNew(v, st, localDefs.all, remoteDefs.all)
	policies, omitted := selectPolicies(onlyPolicies(missing), policy.NewSet(remoteDefs.broker, present...), inventory{remoteDefs.broker, append(exchanges, queues...)}, localDefs.all)
	// RabbitMQ does not import a file atomically. Each policy therefore gets its own request, and the
	// policies precede the queues, so that no new queue receives messages without its policy.
	var first, last []definition
	for _, d := range missing {
		if d.section.name == "vhosts" {
			first = append(first, d)
		} else if d.policy() == nil {
			last = append(last, d)
		}
	}
	created := 0
	for _, step := range slices.Concat([][]definition{first}, slices.Collect(slices.Chunk(policies, 1)), [][]definition{last}) {
		if len(step) == 0 {
			continue
		}
		if _, err := remote.request(ctx, http.MethodPost, definitionsPath, encodeDefinitions(step)); err != nil {
			return nil, err
		}
		created += len(step)
	}
	if notes = append(notes, omitted...); created > 0 {
		notes = append(notes, fmt.Sprintf("Created %s in RabbitMQ.", pluralize(created, "definition")))
	}
	return notes, nil
}

// selectNew returns the local definitions that RabbitMQ lacks and can accept. A definition that was deleted
// in RabbitMQ is restored only if messages need it: that is, if it is a vhost, an exchange or a queue, or
// belongs to a restored one.
func selectNew(v *meta.View, st *state, localDefs, remoteDefs []definition) (missing []definition, notes []string) {
	exists, restored := map[string]bool{}, map[string]bool{}
	for _, d := range remoteDefs {
		exists[d.identity()] = true
	}
	for _, d := range localDefs {
		restored[d.identity()] = d.isContainer() && !exists[d.identity()]
	}
	excluded, known, deleted := slices.Clone(st.OwnUsers), readDigests(v, knownPrefix), 0
	for _, d := range localDefs { // users precede their permissions
		user, isUser := d.text("user"), d.section.name == "users"
		if isUser {
			user = d.text("name")
		}
		switch {
		case exists[d.identity()]:
		case known[d.identityDigest()] && !d.isContainer() && !d.belongsTo(restored):
			if deleted++; isUser {
				excluded = append(excluded, user)
			}
		case d.isLink() || d.isShovelBuffer() || d.section.name == "global_parameters" || slices.Contains(excluded, user):
		case isUser && d.text("hashing_algorithm") == meta.HashPBKDF2:
			excluded = append(excluded, user)
			notes = append(notes, fmt.Sprintf("RabbitMQ cannot check the password of the user '%s': create that user there.", user))
		default:
			missing = append(missing, d)
		}
	}
	if deleted > 0 {
		notes = append(notes, fmt.Sprintf("Did not restore %s that RabbitMQ had earlier.", pluralize(deleted, "deleted definition")))
	}
	return missing, notes
}

// selectPolicies returns the policies to create, in order. It omits a policy that, added to the present and
// the already selected policies, would make a queue or exchange of RabbitMQ discard more messages. The export
// is therefore safe to interrupt after any policy.
func selectPolicies(missing []definition, present policy.Set, remoteDefs inventory, localDefs []definition) (selected []definition, notes []string) {
	sortby.StableFunc(missing, func(a, b definition) int { return cmp.Compare(b.asPolicy().Priority, a.asPolicy().Priority) })
	remoteTargets, localTargets := targetsOf(remoteDefs.all), targetsOf(localDefs)
	for _, d := range missing {
		p, why := d.asPolicy(), ""
		next := present.With(p)
		only, _ := remoteDefs.broker.QueueType(p)
		if risks := present.RisksOf(next, remoteDefs.broker.MatchingTargets(p, remoteTargets)); len(risks) > 0 {
			why = fmt.Sprintf("it would change the %s of RabbitMQ's %s, and could discard messages: set it there if you need it", risks[0].Key, risks[0].Target)
		} else if t, ok := findQueueOfOtherType(p, only, localTargets); ok { // the next poll would import it again, restricted to one queue type
			why = fmt.Sprintf("RabbitMQ would not apply it to the %s: give each type of queue a policy with keys for that type", t)
		}
		if why != "" {
			notes = append(notes, fmt.Sprintf("Did not create the policy '%s' in vhost '%s', because %s.", p.Name, p.VHost, why))
			continue
		}
		selected, present = append(selected, d), next
	}
	return selected, notes
}
