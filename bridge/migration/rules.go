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

var errDelayed = errors.New("messages that await a delayed retry count towards the length limit, and a link cannot see them: " +
	"set overflow to reject-publish, or remove the limit or the delay")

var errUnknownPolicy = errors.New("several policies of equal priority match the queue, and RabbitMQ has not reported its choice: " +
	"wait a minute, or give them different priorities")

// localRules returns the rules of a queue in this cluster.
func localRules(q *meta.Queue) rounds.Rules {
	rules := rounds.Rules{MaxLength: -1, MaxBytes: -1, TTLMs: -1, DeliveryLimit: -1}
	if q == nil { // the link fails when it uses the queue
		return rules
	}
	r := arguments.RulesOf(q)
	rules.DeadLetterRoute = describeDeadLetterRoute(func(key string) any {
		value, _ := q.EffectiveArgs().Get("x-" + key)
		return value
	})
	rules.DelayMs = max(r.Retry.DelayMs(math.MaxUint32, true), r.Retry.DelayMs(math.MaxUint32, false))
	if r.DropsHead() && r.Retry.Any() {
		rules.PublishObstacle = errDelayed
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

// rules returns the rules of a queue in RabbitMQ. keepsDeadLetters is true if its dead letters are routed to
// a queue that keeps them.
func (q remoteQueue) rules(p product, keepsDeadLetters bool) rounds.Rules {
	rules := rounds.Rules{MaxLength: -1, MaxBytes: -1, TTLMs: q.limit("message-ttl"), DeliveryLimit: q.deliveryLimit(p), DelayMs: q.retryDelayMs()}
	rules.DeadLetterRoute = describeDeadLetterRoute(func(key string) any { return cmp.Or(q.Arguments["x-"+key], q.Policy[key]) })
	rules.Bounded = q.hasSetting("overflow", "reject-publish")
	if overflow := q.settingValues("overflow"); len(overflow) == 0 || overflow[0] != "reject-publish" || overflow[len(overflow)-1] != "reject-publish" {
		rules.MaxLength, rules.MaxBytes = q.limit("max-length"), q.limit("max-length-bytes")
		rules.CountsProperties = q.Type == "quorum" && !p.isWarren()
	}
	// A link learns a message's delivery count only when it receives the message, and that delivery may be
	// the last one permitted.
	if rules.DeliveryLimit == 0 || rules.DeliveryLimit > 0 && !keepsDeadLetters {
		rules.ConsumeObstacle = fmt.Errorf("RabbitMQ counts a link's cut connection towards the delivery limit %d, and would drop messages: %s", rules.DeliveryLimit, q.limitRemedy())
	}
	switch expires := q.limit("expires"); {
	case q.AutoDelete:
		rules.ConsumeObstacle, rules.PublishObstacle = errAutoDelete, errAutoDelete
	case expires >= 0 && expires < expiryMin.Milliseconds():
		rules.PublishObstacle = fmt.Errorf("RabbitMQ deletes the queue after %d ms without use, which a failover can exceed: "+
			"raise expires to %d or remove it; an argument changes only if the queue is declared anew", expires, expiryMin.Milliseconds())
	case expires >= 0 && rules.DeliveryLimit >= 0:
		rules.PublishObstacle = errors.New("the queue expires in RabbitMQ, and only deliveries would prevent that: remove expires or the delivery limit")
	case (rules.MaxLength >= 0 || rules.MaxBytes >= 0) && q.delaysRetries():
		rules.PublishObstacle = errDelayed
	case (rules.MaxLength >= 0 || rules.MaxBytes >= 0) && expires >= 0 && q.isRenewedByDelivery(p):
		rules.PublishObstacle = errors.New("the queue expires in RabbitMQ, and the deliveries that prevent that hide its length from a link: " +
			"set overflow to reject-publish, or remove expires or the length limit")
	}
	return rules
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
		return "remove that limit, or keep it above 0 and route all dead letters to a running, durable classic or quorum queue " +
			"without a length limit, TTL, expiry, auto-delete or dead-letter exchange, through a fanout exchange " +
			"or with a dead-letter-routing-key that a binding matches"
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
func (r rabbitMQ) rules(ctx context.Context, p product, q remoteQueue, policies func() (policy.Set, error)) (_ rounds.Rules, err error) {
	known := true
	if !p.isWarren() {
		known, err = r.refreshPolicy(ctx, &q, policies)
	}
	keepsDeadLetters := false
	if err == nil && q.deliveryLimit(p) > 0 {
		keepsDeadLetters, err = r.keepsDeadLetters(ctx, q, policies)
	}
	rules := q.rules(p, keepsDeadLetters)
	if !known {
		rules.ConsumeObstacle, rules.PublishObstacle, rules.Bounded = errUnknownPolicy, errUnknownPolicy, true
	}
	return rules, err
}

// policySet returns a function that reads the policies of a vhost at its first call, and caches them. If
// vhost is "", it reads the policies of all vhosts.
func (r rabbitMQ) policySet(ctx context.Context, p product, vhost string) func() (policy.Set, error) {
	return sync.OnceValues(func() (policy.Set, error) {
		all, err := r.policies(ctx, vhost)
		return policy.NewSet(p.broker(), all...), err
	})
}

// refreshPolicy sets the current policy of a RabbitMQ queue, and reports whether it is known.
func (r rabbitMQ) refreshPolicy(ctx context.Context, q *remoteQueue, policies func() (policy.Set, error)) (known bool, _ error) {
	if q.Type == "quorum" {
		return true, r.readPolicy(ctx, q)
	}
	policySet, err := policies()
	return err == nil && q.derivePolicy(policySet), err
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

// describeObstacles describes the selected queues whose messages cannot move in a direction. It returns nothing if
// RabbitMQ does not respond, so that the operator can still change a queue's side. That is safe because each
// link checks its own queue too.
func (r rabbitMQ) describeObstacles(ctx context.Context, v *meta.View, selected []queueRecord, direction rounds.Direction) (texts []string) {
	p, err := r.product(ctx)
	if err != nil {
		return nil
	}
	queues, _ := r.queues(ctx)
	wanted, policies := map[objectKey]bool{}, r.policySet(ctx, p, "")
	for _, record := range selected {
		wanted[record.objectKey()] = true
	}
	for _, q := range queues {
		if !wanted[q.objectKey()] {
			continue
		}
		source, err := r.rules(ctx, p, q, policies)
		destination := localRules(v.Queue(q.VHost, q.Name))
		if direction == rounds.Outward {
			source, destination = destination, source
		}
		if obstacle := rounds.Obstacle(source, destination); obstacle != nil && err == nil {
			texts = append(texts, fmt.Sprintf("%s: %v", q.objectKey(), obstacle))
		}
	}
	return texts
}
