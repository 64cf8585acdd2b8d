package migration

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"

	"warren/bridge/migration/policy"
	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

// exportNewDefinitions creates in RabbitMQ the definitions that only this cluster has. It does not change definitions
// that exist in RabbitMQ.
func exportNewDefinitions(ctx context.Context, v *meta.View, st *state, remote rabbitMQ) (notes []string, _ error) {
	remoteDefs, err := remote.definitions(ctx)
	if err != nil {
		return nil, err
	}
	remotePolicies, err := remote.policies(ctx, "") // includes the migration's own policies, which lift the delivery limit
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
	localDefs = scopeOf(st.Source).filter(localDefs)
	missing, notes := selectNewDefinitions(v, st, scopeOf(st.Source).withoutExcluded(localDefs.defs), remoteDefs.defs)
	policies, omitted := selectPolicies(onlyPolicies(missing), policy.NewSet(remoteDefs.broker, remotePolicies...), inventory{remoteDefs.broker, append(exchanges, queues...)}, localDefs.defs)
	// RabbitMQ does not import a file atomically. Each policy therefore gets its own request, and the
	// policies precede the queues, so that no new queue receives messages without its policy.
	var vhosts, others []definition
	for _, d := range missing {
		if d.section.name == "vhosts" {
			vhosts = append(vhosts, d)
		} else if d.policy() == nil {
			others = append(others, d)
		}
	}
	created := 0
	for _, batch := range slices.Concat([][]definition{vhosts}, slices.Collect(slices.Chunk(policies, 1)), [][]definition{others}) {
		if len(batch) == 0 {
			continue
		}
		if _, err := remote.request(ctx, http.MethodPost, definitionsPath, encodeDefinitions(batch)); err != nil {
			return nil, err
		}
		created += len(batch)
	}
	if notes = append(notes, omitted...); created > 0 {
		notes = append(notes, fmt.Sprintf("Created %s in RabbitMQ.", pluralize(created, "definition")))
	}
	return notes, nil
}

// selectNewDefinitions returns the local definitions that RabbitMQ lacks and can accept. A definition that was deleted
// in RabbitMQ is restored only if messages need it: that is, if it is a vhost, an exchange or a queue, or
// belongs to a restored one.
func selectNewDefinitions(v *meta.View, st *state, localDefs, remoteDefs []definition) (missing []definition, notes []string) {
	exists, restored := map[string]bool{}, map[string]bool{}
	for _, d := range remoteDefs {
		exists[d.identity()] = true
	}
	for _, d := range localDefs {
		restored[d.identity()] = d.isContainer() && !exists[d.identity()]
	}
	excludedUsers, known, deletedCount := slices.Clone(st.OwnUsers), readDigests(v, knownPrefix), 0
	for _, d := range localDefs { // users precede their permissions
		user, isUser := d.text("user"), d.section.name == "users"
		if isUser {
			user = d.text("name")
		}
		switch {
		case exists[d.identity()]:
		case known[d.identityDigest()] && !d.isContainer() && !d.belongsTo(restored):
			if deletedCount++; isUser {
				excludedUsers = append(excludedUsers, user)
			}
		case d.isLink() || d.isShovelBuffer() || d.section.name == "global_parameters" || slices.Contains(excludedUsers, user):
		case isUser && d.text("hashing_algorithm") == meta.HashPBKDF2:
			excludedUsers = append(excludedUsers, user)
			notes = append(notes, fmt.Sprintf("RabbitMQ cannot check the password of the user '%s': create that user there.", user))
		default:
			missing = append(missing, d)
		}
	}
	if deletedCount > 0 {
		notes = append(notes, fmt.Sprintf("Did not restore %s that RabbitMQ had earlier.", pluralize(deletedCount, "deleted definition")))
	}
	return missing, notes
}

// selectPolicies returns the policies to create, in order. It omits a policy that, added to the present and
// the already selected policies, would make a queue or exchange of RabbitMQ discard more messages. The export
// is therefore safe to interrupt after any policy.
func selectPolicies(missing []definition, current policy.Set, remoteDefs inventory, localDefs []definition) (selected []definition, notes []string) {
	slices.SortStableFunc(missing, func(a, b definition) int { return cmp.Compare(b.asPolicy().Priority, a.asPolicy().Priority) })
	remoteTargets, localTargets := targetsOf(remoteDefs.defs), targetsOf(localDefs)
	for _, d := range missing {
		p, reason := d.asPolicy(), ""
		next := current.With(p)
		onlyType, _ := remoteDefs.broker.QueueType(p)
		if own := slices.IndexFunc(p.Definition, func(f mq.Field) bool { return queuearg.PolicyKey(f.Key).Own }); own >= 0 {
			reason = "RabbitMQ refuses the key " + p.Definition[own].Key + ": set the policy there without it"
		} else if risks := current.RisksOf(next, remoteDefs.broker.MatchingTargets(p, remoteTargets)); len(risks) > 0 {
			reason = fmt.Sprintf("it would change the %s of RabbitMQ's %s, and could discard messages: set it there if you need it", risks[0].Key, risks[0].Target)
		} else if t, ok := findQueueOfOtherType(p, onlyType, localTargets); ok { // the next poll would import it again, restricted to one queue type
			reason = fmt.Sprintf("RabbitMQ would not apply it to the %s: give each type of queue a policy with keys for that type", t)
		}
		if reason != "" {
			notes = append(notes, fmt.Sprintf("Did not create the policy '%s' in vhost '%s', because %s.", p.Name, p.VHost, reason))
			continue
		}
		selected, current = append(selected, d), next
	}
	return selected, notes
}
