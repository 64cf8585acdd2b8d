package migration

import (
	"context"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"warren/bridge/migration/policy"
	"warren/bridge/migration/rounds"
	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/definitions"
)

const (
	// A stored message needs about messageOverhead bytes in addition to its body. It is temporarily on disk
	// twice: in the Raft log and in the body store.
	messageOverhead = 300
	copiesOnDisk    = 2
	// manyLinks is the number of links at which the plan starts to warn about their connections.
	manyLinks = 1000
	// sampleLedger is a typical name of a ledger, the queue in which a link records its progress (see package
	// rounds). It is used to test whether a policy or permission pattern matches the ledgers.
	sampleLedger = rounds.Prefix + "ledger"
)

// plan is a MigrationPlan together with the data that it was computed from.
type plan struct {
	api.MigrationPlan
	source     api.MigrationSource // includes the discovered AMQP addresses
	view       *meta.View
	remoteDefs inventory
	importPlan *definitions.Plan // nil if the definitions are invalid
	assessment assessment
	remarks    queueNotes // warnings about queues

	mayHaveCompressedBatches bool
}

// Plan describes what Start would do. It changes nothing on either broker.
func (s *Service) Plan(ctx context.Context, source api.MigrationSource) (api.MigrationPlan, error) {
	p, err := s.buildPlan(ctx, source, s.Metadata)
	if err != nil {
		return api.MigrationPlan{}, err
	}
	return p.MigrationPlan, nil
}

func (s *Service) buildPlan(ctx context.Context, source api.MigrationSource, cluster definitions.Cluster) (_ *plan, err error) {
	p := &plan{view: cluster.View(), MigrationPlan: api.MigrationPlan{
		Changes: []string{}, PausedLinks: []string{}, Queues: []api.MigrationBacklog{}, Obstacles: []api.MigrationObstacle{},
	}}
	if p.source, err = checkSource(source); err != nil {
		return nil, err
	}
	if p.source.AMQP, p.Product, err = s.discoverAddresses(ctx, p.source); err != nil {
		return nil, err
	}
	uris, err := amqpURIs(p.source, "/")
	for _, u := range uris {
		p.AMQP = append(p.AMQP, strings.TrimSuffix(u.String(), "/%2F")) // String omits secrets, such as the password of a TLS key
	}
	remote := s.rabbitMQ(p.source)
	var nodes []remoteNode
	var queues []remoteQueue
	var policies []meta.Policy
	var broker product
	var consumers map[objectKey][]remoteConsumer
	var vhosts []string
	scope := scopeOf(p.source)
	for _, fetch := range []func(){
		func() { p.remoteDefs, err = remote.definitions(ctx) }, func() { nodes, err = remote.nodes(ctx) },
		func() { queues, err = remote.queues(ctx) }, func() { vhosts, err = remote.vhosts(ctx) },
		func() { p.Clients, err = remote.clients(ctx, scope, nil) }, func() { policies, err = remote.policies(ctx, "") },
		func() { broker, err = remote.product(ctx) }, func() { err = checkScope(p.source, vhosts, queues) },
		func() { consumers, err = s.planConsumers(ctx, p, queues) },
	} {
		if err == nil {
			fetch()
		}
	}
	if err != nil {
		return nil, err
	}
	p.remoteDefs, p.LeftOut = scope.filter(p.remoteDefs), scope.describeOmitted(vhosts, queues, nil)
	p.mayHaveCompressedBatches = remote.mayHaveCompressedBatches(ctx)
	p.checkCluster(nodes)
	p.checkDefinitions(cluster)
	localDefs, err := localDefinitions(p.view)
	if err != nil {
		return nil, err
	}
	routeGapsOf := compareRoutes(localDefs, p.remoteDefs)
	for _, d := range p.remoteDefs.defs {
		if err := routeGapsOf(d.objectKey()).obstacle(rounds.Outward); err != nil && d.section.name == "queues" && d.isLinkable() && scope.hasQueue(d.objectKey()) {
			p.block("%s: %v", d.objectKey(), err)
		}
	}
	policySet := policy.NewSet(broker.broker(), policies...)
	graph, content := p.remoteDefs.deadLetterGraph(), lookupIn(queues)
	for _, q := range queues {
		if !scope.hasQueue(q.objectKey()) {
			continue
		}
		if err := remote.refreshPolicy(ctx, broker, &q, func() (policy.Set, error) { return policySet, nil }); err != nil {
			return nil, err
		}
		q.keepsDeadLetters = q.deliveryLimit(broker) > 0 && graph.keepsDeadLetters(q.objectKey(), content)
		p.checkQueue(q, broker, consumers[q.objectKey()])
	}
	p.checkRetryQueues(graph)
	p.addQueueFindings()
	for _, remotePolicy := range policies {
		if scope.hasVHost(remotePolicy.VHost) {
			p.checkPolicy(broker.broker(), remotePolicy)
		}
	}
	p.checkClients()
	p.checkDisk(s.Cluster.Figures(ctx))
	s.checkAccess(ctx, p)
	return p, nil
}

func (p *plan) warn(format string, args ...any) {
	p.Obstacles = append(p.Obstacles, api.MigrationObstacle{Text: fmt.Sprintf(format, args...)})
}

func (p *plan) block(format string, args ...any) {
	p.Obstacles = append(p.Obstacles, api.MigrationObstacle{Blocking: true, Text: fmt.Sprintf(format, args...)})
}

// refusal returns why the migration cannot start, or nil.
func (p *plan) refusal() error {
	var obstacles, risks []string
	for _, o := range p.Obstacles {
		if o.Blocking && o.Risk {
			risks = append(risks, o.Text)
		} else if o.Blocking {
			obstacles = append(obstacles, o.Text)
		}
	}
	if len(obstacles)+len(risks) == 0 {
		return nil
	}
	text := "the migration cannot start, and nothing was changed."
	if len(obstacles) > 0 {
		text += "\nRemove these obstacles, or leave out their queues with --exclude or --vhost:\n" + formatList(obstacles)
	}
	if len(risks) > 0 {
		text += "\nRemove these risks, or add --accept-risk:\n" + indent(risks)
	}
	return api.Refused(api.ExitUnavailable, "%s", text)
}

// localOnlyUsers returns the users that this cluster has and RabbitMQ does not.
func (p *plan) localOnlyUsers() (names []string) {
	for u := range p.view.Users() {
		if !slices.ContainsFunc(p.remoteDefs.defs, func(d definition) bool { return d.section.name == "users" && d.text("name") == u.Name }) {
			names = append(names, u.Name)
		}
	}
	return names
}

func (p *plan) checkCluster(nodes []remoteNode) {
	if stateOf(p.view) != nil {
		p.block("a migration is already running: finish or abandon it first")
	}
	p.Nodes = len(nodes)
	for _, n := range nodes {
		switch {
		case !n.Running || len(n.Partitions) > 0:
			p.warn("the RabbitMQ node %s is down or cut off: its classic queues cannot move, and interrupted rounds are repeated", n.Name)
		case n.UptimeMs == 0:
			p.warn("the RabbitMQ node %s has its statistics off, so its clients and the sizes of its queues are unknown, and a cut connection can duplicate messages", n.Name)
		case n.Memory || n.Disk:
			p.warn("the RabbitMQ node %s has a resource alarm: until it ends, messages move only to Warren, and interrupted rounds are repeated", n.Name)
		}
	}
}

func (p *plan) checkDefinitions(cluster definitions.Cluster) {
	if len(p.remoteDefs.defs) > definitionsMax {
		p.block("RabbitMQ has %d definitions, and a migration can follow %d: migrate fewer vhosts at a time", len(p.remoteDefs.defs), definitionsMax)
	}
	var err error
	if p.importPlan, err = definitions.ReadKeepingEmptyPolicies(encodeDefinitions(withoutLinks(p.remoteDefs.defs)), cluster); err != nil {
		p.block("the definitions cannot be imported; correct or delete them on one of the brokers: %s", errorLine(err))
		return
	}
	p.Changes = append(p.Changes, p.importPlan.Changes()...)
	for _, text := range p.importPlan.Skipped {
		p.warn("not imported: %s", stripLineNumbers(text))
	}
	p.checkSettings()
	for _, d := range p.remoteDefs.defs {
		if err := d.checkQueueType(p.remoteDefs.defs); err != nil {
			p.block("%v", err)
		}
		description := fmt.Sprintf("exchange '%s' in vhost '%s'", d.text("name"), d.text("vhost"))
		switch kind := d.text("type"); {
		case d.isSelfDeleting():
			p.warn("not imported: %s deletes itself; let it finish on RabbitMQ", d.describeLink())
		case d.isLink():
			if d.runsOnBothBrokers(p.remoteDefs.defs, p.view) {
				p.warn("%s reads an exchange or a stream, so it also runs on Warren from the start", d.describeLink())
			} else {
				p.PausedLinks = append(p.PausedLinks, d.describeLink())
				if d.readsExchangeOrStream(p.remoteDefs.defs, p.view) {
					p.warn("%s misses the messages that are published while it is paused: if its source is this RabbitMQ, remove the host from its src-uri", d.describeLink())
				}
			}
			if d.isLocalUpstream() {
				p.warn("%s reads this RabbitMQ, so the backlog of its exchange links waits in federation: queues from switch until finish; "+
					"give Warren RabbitMQ's cluster name before finish, so that its links resume from those queues", d.describeLink())
			}
			if d.needsOriginalExchange() {
				p.warn("%s has no dest-exchange or dest-queue, so the messages that reach its queue on Warren wait there until finish", d.describeLink())
			}
			vhost := definition{object{"name": d.text("vhost")}, section{name: "vhosts"}}
			if _, err := definitions.Read(encodeDefinitions([]definition{vhost, d}), cluster, "/"); err != nil {
				p.warn("cannot start on Warren: %s", errorLine(err))
			}
		case kind == "x-delayed-message":
			p.warn("%s: its delayed messages move only when they are due, and finish cannot see them; wait for the longest delay", description)
		case kind == "x-consistent-hash":
			p.warn("%s: the brokers map keys to different queues; move its publishers together", description)
		}
	}
}

// checkSettings blocks an import after which a queue or exchange would discard more than it does now,
// on either broker.
func (p *plan) checkSettings() {
	for vhost := range p.view.VHosts() {
		for _, risk := range importRisks(p.view, p.importPlan, localTargets(p.view, vhost.Name)) {
			p.block("the import would change %s, and could discard messages that Warren already has: "+
				"set the policies that you intend on Warren first, or delete the %s there", risk, risk.Target)
		}
	}
	defaults := 0
	for _, risk := range p.remoteDefs.discardRisks(p.view, policy.FromView(p.view).With(p.importPlan.Policies()...)) {
		switch _, exists := localTarget(p.view, risk.Target); {
		case risk.Default:
			defaults++
		case exists:
			p.warn("Warren can discard messages that RabbitMQ would keep, because of %s", risk)
		default:
			p.block("Warren could discard messages that RabbitMQ keeps, because of %s: narrow or delete the policy on the broker that has it, "+
				"and give overlapping policies different priorities", risk)
		}
	}
	if defaults > 0 {
		p.warn("Warren gives %s the default delivery limit %d, which this RabbitMQ does not have: set delivery-limit to -1 on Warren to keep that",
			pluralize(defaults, "quorum queue"), policy.Warren.DeliveryLimit())
	}
}

// errorLine returns the text of an import's error on one line.
func errorLine(err error) string {
	return strings.ReplaceAll(stripLineNumbers(strings.TrimSuffix(err.Error(), "\nNothing was changed.")), "\n", "; ")
}

// stripLineNumbers removes line numbers from an import's message. They are useless, because the generated
// file has only one line.
func stripLineNumbers(text string) string { return strings.ReplaceAll(text, " (line 1)", "") }

// checkPolicy warns if a policy sets a limit on the ledgers. A queue argument cannot override such a limit,
// because RabbitMQ applies the lower of the two values.
func (p *plan) checkPolicy(broker policy.Broker, listed meta.Policy) {
	if len(broker.MatchingTargets(listed, []policy.Target{{VHost: listed.VHost, Name: sampleLedger, Kind: meta.ApplyToClassic}})) == 0 {
		return
	}
	for _, key := range policy.LimitKeys() {
		if _, sets := listed.Definition.Get(key); sets {
			p.warn("the policy '%s' in vhost '%s' also sets %s on the links' queues %s*, so an interrupted round may be repeated: narrow its pattern",
				listed.Name, listed.VHost, key, rounds.Prefix)
			return
		}
	}
}

func (p *plan) checkClients() {
	for _, c := range p.Clients {
		switch {
		case strings.EqualFold(c.Protocol, "stream"):
			p.warn("%s uses the stream protocol: enable that listener on Warren", describeClient(c))
		case strings.Contains(c.Protocol, "MQTT"):
			p.warn("%s uses MQTT: enable that listener on Warren, and publish the retained messages again, because they do not move", describeClient(c))
		case !strings.Contains(c.Protocol, "0-9-1") && !strings.Contains(c.Protocol, "AMQP 1") && !strings.Contains(c.Protocol, "STOMP") && c.Protocol != "":
			p.warn("%s uses %s, which Warren does not support", describeClient(c), c.Protocol)
		}
	}
	if len(p.Clients) > 0 {
		p.warn("direct reply-to does not cross the links, and RabbitMQ does not list its users: move such callers together with their servers")
	}
	if len(p.Queues) >= manyLinks {
		p.warn("the links add %d connections and as many small queues to RabbitMQ: check its limits", len(p.Queues))
	}
}

func describeClient(c api.MigrationClient) string {
	if c.Host == "" { // a plugin inside RabbitMQ
		return fmt.Sprintf("the client '%s'", c.Name)
	}
	return fmt.Sprintf("the client '%s' of user '%s' at %s", c.Name, c.User, c.Host)
}

func (p *plan) checkDisk(nodes []api.NodeInfo) {
	for _, q := range p.Queues {
		p.DiskNeeded += copiesOnDisk * uint64(q.Bytes+q.Messages*messageOverhead)
	}
	p.DiskFree = math.MaxInt64
	for _, n := range nodes {
		p.DiskFree = min(p.DiskFree, n.DiskFree-min(n.DiskLimit, n.DiskFree))
	}
	if p.DiskNeeded > p.DiskFree {
		p.block("the backlog needs up to %d MiB on each node, and one has only %d MiB above its disk limit: add space, or reduce the backlog", p.DiskNeeded>>20, p.DiskFree>>20)
	}
	if missing := len(p.view.Nodes()) - len(nodes); missing > 0 {
		p.warn("the free disk space is unknown on %s of this cluster", pluralize(missing, "unresponsive node"))
	}
}

// checkAccess logs in to each vhost that has a link, and checks the user's permissions there.
func (s *Service) checkAccess(ctx context.Context, p *plan) {
	queues := map[string][]string{}
	for _, q := range p.Queues {
		queues[q.VHost] = append(queues[q.VHost], q.Name)
	}
	for _, vhost := range slices.Sorted(maps.Keys(queues)) {
		conn, err := s.dial(ctx, p.source, vhost, "plan")
		if err != nil {
			p.block("vhost '%s' cannot be reached over AMQP; check --amqp and the permissions of '%s': %v", vhost, p.source.User, err)
			continue
		}
		isThisCluster := conn.Extended() && conn.ClusterName() == s.Cluster.UniqueClusterName()
		conn.Close()
		if isThisCluster {
			p.block("the source is this cluster, or a Warren cluster with the same name: check the URL and --amqp")
			return
		}
		if !p.userHasPermissions(vhost, queues[vhost]) {
			p.block("the user '%s' lacks permissions in vhost '%s': allow it to configure, write and read .*", p.source.User, vhost)
		}
	}
}

// userHasPermissions reports whether the permissions that RabbitMQ lists for the migration's user allow links for the
// given queues. It returns true if none are listed, as for a user of an external backend.
func (p *plan) userHasPermissions(vhost string, queues []string) bool {
	i := slices.IndexFunc(p.remoteDefs.defs, func(d definition) bool {
		return d.section.name == "permissions" && d.text("vhost") == vhost && d.text("user") == p.source.User
	})
	if i < 0 {
		return true
	}
	for permission, names := range map[string][]string{
		"configure": {sampleLedger}, "write": append([]string{sampleLedger, "amq.default"}, queues...), "read": append([]string{sampleLedger}, queues...),
	} {
		text := p.remoteDefs.defs[i].text(permission)
		pattern, err := meta.CompilePattern(text)
		if text == "" || err == nil && slices.ContainsFunc(names, func(name string) bool { return !pattern.MatchString(name) }) {
			return false
		}
	}
	return true
}
