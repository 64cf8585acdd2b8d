package migration

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"sync"

	"warren/bridge/migration/policy"
	"warren/bridge/migration/rounds"
	"warren/broker/topology/arguments"
	"warren/fsm/meta"
	"warren/mq/queuearg"
)

var errAutoDelete = errors.New("the queue is auto-delete on one broker, and would be deleted with its messages when the link disconnects: " +
	"declare it in the same way on both")

var delayRisk = risk{riskHiddenLength, "a link cannot see the messages that await a delayed retry, so it can exceed the length limit and displace the oldest messages: " +
	"set overflow to reject-publish, or remove the limit or the delay"}

var errUnknownPolicy = errors.New("several policies of equal priority match the queue, and RabbitMQ has not reported its choice: " +
	"give them different priorities")

// localRules returns the rules of a queue in this cluster.
func localRules(q *meta.Queue, accepted acceptedRisks) rounds.Rules {
	rules := rounds.Rules{MaxLength: -1, MaxBytes: -1, TTLMs: -1, DeliveryLimit: -1}
	if q == nil { // the link fails when it uses the queue
		return rules
	}
	r := arguments.RulesOf(q)
	rules.DeadLetterRoute = describeDeadLetterRoute(func(key string) any {
		value, _ := q.EffectiveArgs().Get("x-" + key)
		return value
	})
	rules.DelayMs = r.Retry.LongestMs()
	if r.DropsHead() && r.Retry.Any() {
		rules.PublishObstacle = accepted.unlessAccepted(delayRisk)
	}
	if !r.Refuse || r.DeadLetterRefused { // the limits also apply if refused messages are dead-lettered, because every retry by the link would be dead-lettered
		rules.MaxLength, rules.MaxBytes = r.MaxLength, r.MaxBytes
	}
	if ttl, ok := q.EffectiveArgs().Int("x-message-ttl"); ok {
		rules.TTLMs = ttl
	}
	if q.AutoDelete {
		rules.ConsumeObstacle, rules.PublishObstacle = errAutoDelete, errAutoDelete
	}
	return rules
}

// describeDeadLetterRoute describes the route of a queue's dead letters, or returns "" if it has none.
func describeDeadLetterRoute(setting func(key string) any) string {
	exchange, key := setting("dead-letter-exchange"), setting("dead-letter-routing-key")
	switch {
	case exchange == nil:
		return ""
	case key == nil:
		return fmt.Sprintf("the exchange '%v'", exchange)
	}
	return fmt.Sprintf("the exchange '%v' with the routing key '%v'", exchange, key)
}

// product identifies the broker at the other end.
type product struct {
	Name    string `json:"product_name"`
	Version string `json:"rabbitmq_version"`
}

func (p product) isWarren() bool { return p.Name == "Warren" }

func (p product) broker() policy.Broker {
	if p.isWarren() {
		return policy.Warren
	}
	return policy.Broker(cmp.Or(p.Version, "unknown"))
}

func (r rabbitMQ) product(ctx context.Context) (product, error) {
	return get[product](ctx, r, "/api/overview?columns=product_name,rabbitmq_version")
}

// limit returns the lower of the values that a queue's argument and policy give a key, or -1.
func (q remoteQueue) limit(key string) int64 {
	limit := int64(-1)
	for _, text := range q.settingValues(key) {
		if n, err := strconv.ParseInt(text, 10, 64); err == nil && n >= 0 && (limit < 0 || n < limit) {
			limit = n
		}
	}
	return limit
}

// deliveryLimit returns how many lost connections of a link a message survives, or -1 if there is no limit.
func (q remoteQueue) deliveryLimit(p product) int64 {
	switch {
	case q.Type != "quorum" || p.isWarren():
		return -1
	case len(q.settingValues("delivery-limit")) == 0:
		return p.broker().DeliveryLimit()
	}
	return q.limit("delivery-limit")
}

// rules returns the rules of a queue in RabbitMQ.
func (q remoteQueue) rules(p product) rounds.Rules {
	rules := rounds.Rules{MaxLength: -1, MaxBytes: -1, TTLMs: q.limit("message-ttl"), DeliveryLimit: q.deliveryLimit(p), DelayMs: q.retryDelayMs()}
	rules.DeadLetterRoute = describeDeadLetterRoute(func(key string) any { return cmp.Or(q.Arguments["x-"+key], q.Policy[key]) })
	rules.Bounded = q.hasSetting("overflow", "reject-publish")
	if overflow := q.settingValues("overflow"); len(overflow) == 0 || overflow[0] != "reject-publish" || overflow[len(overflow)-1] != "reject-publish" {
		rules.MaxLength, rules.MaxBytes = q.limit("max-length"), q.limit("max-length-bytes")
		rules.CountsProperties = q.Type == "quorum" && !p.isWarren()
	}
	// A link learns a message's delivery count only when it receives the message, and that delivery may be
	// the last one permitted.
	if rules.DeliveryLimit == 0 || rules.DeliveryLimit > 0 && !q.keepsDeadLetters {
		rules.ConsumeObstacle = q.accepted.unlessAccepted(risk{riskDeliveryLimit, fmt.Sprintf(
			"RabbitMQ can drop a message that has reached the delivery limit %d if the link's connection is cut during its last delivery: %s", rules.DeliveryLimit, q.limitRemedy())})
	}
	for _, r := range q.publishRisks(p, rules) {
		rules.PublishObstacle = cmp.Or(rules.PublishObstacle, q.accepted.unlessAccepted(r))
	}
	switch {
	case q.policyUnknown:
		rules.ConsumeObstacle, rules.PublishObstacle, rules.Bounded = errUnknownPolicy, errUnknownPolicy, true
	case q.AutoDelete:
		rules.ConsumeObstacle, rules.PublishObstacle = errAutoDelete, errAutoDelete
	}
	return rules
}

// publishRisks returns the risks of moving messages to a queue in RabbitMQ.
func (q remoteQueue) publishRisks(p product, rules rounds.Rules) (risks []risk) {
	expires, limited := q.limit("expires"), rules.MaxLength >= 0 || rules.MaxBytes >= 0
	switch {
	case expires >= 0 && expires < expiryMin.Milliseconds():
		risks = append(risks, risk{riskExpiry, fmt.Sprintf("RabbitMQ deletes the queue with its messages after %d ms without consumers, "+
			"which a failover in Warren can exceed: raise expires to %d", expires, expiryMin.Milliseconds())})
	case expires >= 0 && !q.isRenewable(p, rules):
		risks = append(risks, risk{riskExpiry, "RabbitMQ deletes the queue with its messages once it has had no consumers for the time in expires, " +
			"and the delivery limit keeps the migration from preventing that: remove one of the two"})
	}
	switch {
	case limited && q.delaysRetries():
		risks = append(risks, delayRisk)
	case limited && expires >= 0 && q.isRenewedByDelivery(p):
		risks = append(risks, risk{riskHiddenLength, "the deliveries that keep the queue from expiring hide its length, so a link can displace its oldest message: " +
			"set overflow to reject-publish, or remove expires or the length limit"})
	}
	return risks
}

func (q remoteQueue) delaysRetries() bool {
	return slices.ContainsFunc(q.settingValues("delayed-retry-type"), func(kind string) bool { return kind != "disabled" })
}

// retryDelayMs returns an upper bound of the delay of a retry.
func (q remoteQueue) retryDelayMs() (longest int64) {
	if !q.delaysRetries() {
		return 0
	}
	for _, text := range append(q.settingValues("delayed-retry-min"), q.settingValues("delayed-retry-max")...) {
		n, _ := strconv.ParseInt(text, 10, 64)
		longest = max(longest, min(n, queuearg.DurationMsMax))
	}
	return longest
}

func (q remoteQueue) limitRemedy() string {
	if q.limit("delivery-limit") >= 0 {
		return "remove that limit, or keep it above 0 and route all dead letters to a durable queue that has room, keeps them for an hour, and does not send them back"
	}
	return "lift it with " + q.liftLimitCommand()
}

// liftLimitCommand returns a command that lifts the default delivery limit, and changes no other setting. RabbitMQ
// applies only one operator policy to a queue. The command therefore sets a vhost-wide policy with the lowest
// priority. If the queue already has an operator policy, the command instead sets a copy of that policy for
// this queue alone.
func (q remoteQueue) liftLimitCommand() string {
	name, pattern, priority, definition := rounds.Prefix+"unlimited", ".*", int64(math.MinInt32), object{}
	if existing := q.operatorPolicy; existing != nil {
		name, pattern, priority = name+"."+shortName(q.Name), "^"+regexp.QuoteMeta(q.Name)+"$", existing.Priority+1
		maps.Copy(definition, existing.Definition)
	}
	definition["delivery-limit"] = -1
	text, _ := json.Marshal(definition) // cannot fail: the definition was decoded from JSON
	return fmt.Sprintf("rabbitmqctl set_operator_policy --vhost=%s --priority=%d --apply-to quorum_queues %s %s %s",
		shellQuote(q.VHost), priority, name, shellQuote(pattern), shellQuote(string(text)))
}

func shellQuote(text string) string { return "'" + strings.ReplaceAll(text, "'", `'\''`) + "'" }

// rules returns the rules of a queue that the API has listed. policies returns the policies of its vhost.
func (r rabbitMQ) rules(ctx context.Context, p product, q remoteQueue, policies func() (policy.Set, error)) (rounds.Rules, error) {
	err := r.refreshPolicy(ctx, p, &q, policies)
	return q.rules(p), err
}

// policySet returns a function that reads the policies of a vhost at its first call, and caches them. If
// vhost is "", it reads the policies of all vhosts.
func (r rabbitMQ) policySet(ctx context.Context, p product, vhost string) func() (policy.Set, error) {
	return sync.OnceValues(func() (policy.Set, error) {
		all, err := r.policies(ctx, vhost)
		return policy.NewSet(p.broker(), all...), err
	})
}

// refreshPolicy sets the current policy of a queue that the API has listed.
func (r rabbitMQ) refreshPolicy(ctx context.Context, p product, q *remoteQueue, policies func() (policy.Set, error)) error {
	switch {
	case p.isWarren():
		return nil
	case q.Type == "quorum":
		return r.readPolicy(ctx, q)
	}
	policySet, err := policies()
	q.policyUnknown = err != nil || !q.derivePolicy(policySet)
	return err
}

// readPolicy reads the current policy of a quorum queue into q. RabbitMQ returns the current policy only for
// quorum queues, and only with disable_stats.
func (r rabbitMQ) readPolicy(ctx context.Context, q *remoteQueue) error {
	current, err := get[remoteQueue](ctx, r, "/api/queues/"+q.objectKey().path()+"?disable_stats=true")
	if current.Policy != nil {
		q.Policy = current.Policy
	}
	if current.OperatorPolicy != "" && len(q.settingValues("delivery-limit")) == 0 { // a failure affects only the remedy's text
		q.operatorPolicy, _ = get[*remotePolicy](ctx, r, "/api/operator-policies/"+objectKey{q.VHost, current.OperatorPolicy}.path())
	}
	return ignoreNotFound(err)
}

// derivePolicy computes a queue's current policy, and reports whether it is known. The API's value comes from
// the statistics, which are up to 40 s old and have no policy for a new queue, so it is used only to break
// ties between equal priorities.
func (q *remoteQueue) derivePolicy(policies policy.Set) (known bool) {
	candidates := policies.Apply(policy.Target{VHost: q.VHost, Name: q.Name, Kind: kindOf(q.Type)})
	for _, settings := range candidates {
		derived := object{}
		for _, f := range settings.Definition() {
			derived[f.Key] = f.Value
		}
		if len(candidates) == 1 || maps.EqualFunc(derived, q.Policy, func(a, b any) bool { return fmt.Sprint(a) == fmt.Sprint(b) }) {
			q.Policy = derived
			return true
		}
	}
	return false
}

func ignoreNotFound(err error) error {
	if errors.Is(err, errNotFound) {
		return nil
	}
	return err
}

// assessment is the result of checking whether the messages of some queues may move.
type assessment struct {
	obstacles, risks queueNotes
	acceptOps        []meta.Op // they store the acceptance of the risks
}

// add assesses a queue; see acceptedRisks.assess.
func (a *assessment) add(key objectKey, accepted acceptedRisks, obstacle func(acceptedRisks) error) {
	risks, all, err := accepted.assess(obstacle)
	if err != nil {
		a.obstacles.add(key, err.Error())
		return
	}
	for _, r := range risks {
		a.risks.add(key, r.text)
	}
	if len(risks) > 0 {
		a.acceptOps = append(a.acceptOps, all.storeOp(key))
	}
}

// assessMove assesses the move of the selected queues in a direction. It finds nothing if RabbitMQ does not
// respond, so that the operator can still change a queue's side. That is safe because each link checks its own
// queue too.
func (r rabbitMQ) assessMove(ctx context.Context, v *meta.View, selected map[objectKey]bool, direction rounds.Direction) (a assessment) {
	p, err := r.product(ctx)
	if err != nil {
		return a
	}
	queues, _ := r.queues(ctx)
	policies := r.policySet(ctx, p, "")
	for _, q := range queues {
		if !selected[q.objectKey()] || r.refreshPolicy(ctx, p, &q, policies) != nil {
			continue
		}
		q = q.withRecord(v)
		a.add(q.objectKey(), q.accepted, func(accepted acceptedRisks) error {
			q.accepted = accepted
			source, destination := q.rules(p), localRules(v.Queue(q.VHost, q.Name), accepted)
			if direction == rounds.Outward {
				source, destination = destination, source
			}
			return rounds.Obstacle(source, destination)
		})
	}
	return a
}
