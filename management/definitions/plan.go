package definitions

import (
	"bytes"
	"cmp"
	"encoding/base64"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"math"
	"slices"
	"strings"

	"warren/fsm/meta"
	"warren/mq"
	"warren/mq/queuearg"
)

// Plan is the set of changes that importing a definitions file makes to a cluster.
type Plan struct {
	cluster           Cluster
	view              *meta.View
	vhost             string // for entries that name no vhost
	forceVHost        bool   // import all entries into vhost, ignoring the vhosts that they name
	isBackup          bool   // the file is from a backup, and messages follow
	keepEmptyPolicies bool   // see ReadKeepingEmptyPolicies
	isOperators       bool   // see ReadWith
	fromWarren        bool

	linkPolicy     linkPolicy
	updateQueue    QueueUpdater // nil if existing queues stay as they are
	appliedUpdates int

	// Skipped describes the entries that the cluster does not support, with the reasons.
	Skipped []string
	// SkippedLinks describes the links of the file that are not imported, for any reason.
	SkippedLinks []string
	// Unchanged describes the existing queues and exchanges that differ from the file, and stay as they are.
	Unchanged []string
	errs      errorList

	adminChanges                    []plannedOp // users, vhosts, permissions, policies and global parameters
	exchanges, queues, bindings     []plannedOp
	vhostLimits                     []plannedOp     // applied after the queues, because a vhost may have more queues than its limit allows
	links                           []plannedOp     // applied after the queues, because a link would declare a missing queue without its arguments
	updates                         []plannedUpdate // applied after the bindings, so that the dead letters of a new limit find their queue
	comparedQueues                  map[objectKey]bool
	plannedVHosts, plannedUsers     map[string]bool
	vhosts                          map[string]*meta.VHost // including planned changes
	plannedQueues, plannedExchanges map[objectKey]mq.Op
}

// errorsMax is the number of errors after which the rest of a file is not read.
const errorsMax = 1000

// objectKey identifies a queue or an exchange.
type objectKey struct{ vhost, name string }

// plannedOp is one planned metadata change or declaration.
type plannedOp struct {
	description string
	change      meta.Op // for a metadata change
	vhost       string
	op          mq.Op // for a declaration
	exists      bool  // the binding exists; it is declared anyway, because the View may be stale
}

// parseFile parses a file. The plan can be applied if no errors were recorded.
func (p *Plan) parseFile(text string) error {
	p.view, p.plannedVHosts, p.plannedUsers = p.cluster.View(), map[string]bool{}, map[string]bool{}
	p.plannedQueues, p.plannedExchanges = map[objectKey]mq.Op{}, map[objectKey]mq.Op{}
	p.vhosts, p.comparedQueues = map[string]*meta.VHost{}, map[objectKey]bool{}
	if p.isOperators {
		if err := p.readOrigin(text); err != nil {
			return err
		}
	}

	names := []string{"product_name", "parameters", "policies", "exchanges", "queues", "bindings"}
	if !p.forceVHost {
		names = append(names, "users", "vhosts", "permissions", "topic_permissions", "global_parameters")
	}
	sections, err := readSections(text, names)
	if err != nil {
		return err
	}
	p.fromWarren = p.isBackup || sections["product_name"].text == `"Warren"`
	limit := ValuesMax
	if p.isBackup {
		limit = math.MaxInt // clients that used a larger frame_max may have declared larger tables
	}
	for _, s := range []struct {
		name, singular string
		plan           func(*record)
	}{
		{"users", "user", p.planUser}, {"vhosts", "vhost", p.planVHost},
		{"permissions", "permission", p.planPermission}, {"topic_permissions", "topic permission", p.planTopicPermission},
		{"parameters", "parameter", p.planParameter}, {"global_parameters", "global parameter", p.planGlobalParameter},
		{"policies", "policy", func(r *record) {
			p.planPolicy(r, r.requiredText("name"), p.requireVHost(r), false, r.table(annotationField))
		}},
		{"exchanges", "exchange", p.planExchange}, {"queues", "queue", p.planQueue}, {"bindings", "binding", p.planBinding},
	} {
		if !sections[s.name].isList() {
			p.errs.add(sections[s.name].lastLine, "'%s' must be a list", s.name)
		}
		i := 0
		for item, err := range sections[s.name].entries(limit) {
			if err != nil || len(p.errs) >= errorsMax {
				return err
			}
			i++
			r := &record{line: item.line, errs: &p.errs, description: fmt.Sprintf("%s %d", s.singular, i), fromFile: true, fromBackup: p.isBackup}
			var ok bool
			if r.fields, ok = item.v.(map[string]jsonValue); !ok {
				p.errs.add(item.line, "%s: not an object", r.description)
				continue
			}
			s.plan(r)
		}
	}
	slices.SortStableFunc(p.adminChanges, func(a, b plannedOp) int { return cmp.Compare(a.policyVHost(), b.policyVHost()) })
	return nil
}

// policyVHost returns the vhost of a policy, and "" for any other change. Sorting by this key makes the
// policies of each vhost consecutive, so that Cluster.AdministerAll commits them together.
func (x plannedOp) policyVHost() string {
	op, _ := x.change.(meta.PolicySet)
	return op.VHost
}

func (p *Plan) planAdminChange(r *record, description string, op meta.Op) {
	p.planChange(&p.adminChanges, r, description, op)
}

func (p *Plan) planChange(ops *[]plannedOp, r *record, description string, op meta.Op) {
	if err := p.cluster.CheckChange(op); err != nil {
		p.errs.add(r.line, "%s: %v", description, err)
		return
	}
	*ops = append(*ops, plannedOp{description: description, change: op})
}

func (p *Plan) recordSkipped(r *record, format string, args ...any) {
	p.Skipped = append(p.Skipped, fmt.Sprintf(format, args...)+fmt.Sprintf(" (line %d)", r.line))
}

// requireVHost returns a record's vhost, which must exist or be planned.
func (p *Plan) requireVHost(r *record) string {
	name := p.vhost
	if !p.forceVHost {
		name = r.text("vhost", p.vhost)
	}
	if !p.plannedVHosts[name] && p.view.VHost(name) == nil {
		r.errs.add(r.line, "%s: vhost '%s' exists neither in the cluster nor in the file", r.description, name)
		p.plannedVHosts[name] = true // report the error only once
	}
	return name
}

func (p *Plan) requireUser(r *record) string {
	name := r.requiredText("user")
	if !p.plannedUsers[name] && p.view.User(name) == nil && name != "" {
		r.errs.add(r.line, "%s: user '%s' exists neither in the cluster nor in the file", r.description, name)
		p.plannedUsers[name] = true
	}
	return name
}

// planUser plans a user. An existing user keeps the fields that the file omits.
func (p *Plan) planUser(r *record) {
	name := r.requiredText("name")
	r.description = fmt.Sprintf("user '%s'", name)
	p.plannedUsers[name] = true
	old := p.view.User(name)
	op := meta.UserPut{Name: name}
	if old != nil {
		op = meta.UserPut(*old)
	}
	password, hash := r.text("password", ""), r.text("password_hash", "")
	switch {
	case password != "" && hash != "":
		r.addTypeError("password", "omitted if 'password_hash' is given")
	case password != "":
		newPassword, err := p.cluster.Passwords().NewIfChanged((*meta.User)(&op).Password(), password)
		if err != nil {
			p.errs.add(r.line, "%s: %v", r.description, err)
		}
		op.PasswordHash, op.Algorithm = newPassword.Hash, newPassword.Algorithm
	case hash != "":
		op.PasswordHash, op.Algorithm = hash, p.readHashAlgorithm(r, hash)
	case r.has("password_hash") && op.PasswordHash != "": // an empty hash removes the password
		op.PasswordHash, op.Algorithm = "", ""
	}
	if old != nil && op.PasswordHash == old.PasswordHash && algorithmOrDefault((*meta.User)(&op).Password()) == algorithmOrDefault(old.Password()) {
		op.Algorithm = old.Algorithm // files name the default algorithm, the metadata may not
	}
	if r.has("tags") {
		op.Tags = r.list("tags")
	} else if r.flag("administrator", false) { // before RabbitMQ 2.8
		op.Tags = []string{"administrator"}
	}
	if old == nil || !slices.Equal(op.Tags, old.Tags) || op.PasswordHash != old.PasswordHash || op.Algorithm != old.Algorithm {
		p.planAdminChange(r, r.description, op)
	}
	p.planOldPassword(r, name, old == nil || op.PasswordHash != old.PasswordHash)
	if limits := p.parseLimits(r, "limits", UserLimitNames()); len(limits) > 0 {
		p.planLimits(&p.adminChanges, r, "limits of "+r.description, meta.UserLimitsSetting(name), limits)
	}
}

// readHashAlgorithm returns the algorithm of a password hash. Old files omit it, so it is inferred from the hash's
// length.
func (p *Plan) readHashAlgorithm(r *record, hash string) string {
	if _, err := base64.StdEncoding.DecodeString(hash); err != nil {
		r.addTypeError("password_hash", "in base64, as printed by hash_password")
	}
	name := r.text("hashing_algorithm", meta.AlgorithmOf(hash))
	if meta.SaltBytes(name) == 0 {
		r.addTypeError("hashing_algorithm", "one of "+meta.HashAlgorithms)
	}
	return name
}

func (p *Plan) parseLimits(r *record, key string, validNames []string) map[string]int64 {
	object := r.object(key)
	limits := map[string]int64{}
	for _, name := range slices.Sorted(maps.Keys(object)) {
		n, err := ParseLimit(name, object[name].v)
		switch {
		case !slices.Contains(validNames, name):
			p.recordSkipped(r, "limit '%s' of %s: Warren does not support this limit", name, r.description)
		case err != nil:
			p.errs.add(object[name].line, "%s: limit '%s': %v", r.description, name, err)
		default:
			limits[name] = n
		}
	}
	return limits
}

// planLimits plans limits in addition to the existing ones.
func (p *Plan) planLimits(ops *[]plannedOp, r *record, description, setting string, limits map[string]int64) {
	merged := map[string]int64{}
	if text, ok := p.view.Setting(setting); ok {
		_ = json.Unmarshal([]byte(text), &merged) // written by PutLimits
	}
	before := maps.Clone(merged)
	maps.Copy(merged, limits)
	if maps.Equal(merged, before) {
		return
	}
	op, err := PutLimits(setting, merged)
	if err != nil {
		p.errs.add(r.line, "%s: %v", description, err)
		return
	}
	p.planChange(ops, r, description, op)
}

// NewTags returns the tags of a vhost after an update. Warren stores the deletion protection as a tag and
// RabbitMQ does not, so clients do not resend it, and it is preserved here.
func NewTags(old *meta.VHost, tags []string) []string {
	if old != nil && old.Protected() && !slices.Contains(tags, meta.ProtectedTag) {
		return append(tags, meta.ProtectedTag)
	}
	return tags
}

// planVHost plans a vhost. Newer files have its properties in the field "metadata".
func (p *Plan) planVHost(r *record) {
	name := r.requiredText("name")
	r.description = fmt.Sprintf("vhost '%s'", name)
	p.plannedVHosts[name] = true
	props := &record{line: r.line, fields: maps.Clone(r.object("metadata")), errs: r.errs, description: r.description}
	if props.fields == nil {
		props.fields = map[string]jsonValue{}
	}
	for _, key := range []string{"description", "tags", "default_queue_type"} {
		if r.has(key) {
			props.fields[key] = r.fields[key]
		}
	}
	op := meta.VHostPut{Name: name}
	old := p.view.VHost(name)
	if old != nil {
		op = meta.VHostPut(*old)
	}
	op.Description = props.text("description", op.Description)
	if props.has("tags") {
		op.Tags = NewTags(old, props.list("tags"))
	}
	kind := props.text("default_queue_type", "")
	if unchanged := old != nil && old.DefaultQueueType == "" && kind == "classic"; kind != "" && kind != "undefined" && !unchanged {
		op.DefaultQueueType = kind
	}
	p.vhosts[name] = (*meta.VHost)(&op)
	if old == nil || op.Description != old.Description || op.DefaultQueueType != old.DefaultQueueType || !slices.Equal(op.Tags, old.Tags) {
		p.planAdminChange(r, r.description, op)
	}
	if op := (meta.TracingSet{VHost: name, On: true}); r.flag("tracing", false) && !p.view.IsNoOp(op) {
		p.planAdminChange(r, "tracing of "+r.description, op)
	}
}

func (p *Plan) planPermission(r *record) {
	op := meta.PermissionSet{User: p.requireUser(r), VHost: p.requireVHost(r)}
	r.description = fmt.Sprintf("permissions of user '%s' in vhost '%s'", op.User, op.VHost)
	op.Configure, op.Write, op.Read = r.requiredText("configure"), r.requiredText("write"), r.requiredText("read")
	if old := p.view.Permission(op.User, op.VHost); old == nil || *old != meta.Permission(op) {
		p.planAdminChange(r, r.description, op)
	}
}

func (p *Plan) planTopicPermission(r *record) {
	op := meta.TopicPermissionSet{User: p.requireUser(r), VHost: p.requireVHost(r), Exchange: r.text("exchange", "")}
	r.description = fmt.Sprintf("topic permissions of user '%s' in vhost '%s'", op.User, op.VHost)
	if op.Write, op.Read = r.requiredText("write"), r.requiredText("read"); !p.view.IsNoOp(op) {
		p.planAdminChange(r, r.description, op)
	}
}

// planParameter plans a runtime parameter. Those of unsupported components are skipped.
func (p *Plan) planParameter(r *record) {
	component, name := r.requiredText("component"), r.requiredText("name")
	r.description = fmt.Sprintf("parameter '%s' of component '%s'", name, component)
	switch {
	case IsLink(component):
		p.planLink(r, component, name)
	case component == LimitsComponent:
		vhost := p.requireVHost(r)
		limits := p.parseLimits(r, ownLimitsField, VHostLimitNames())
		maps.Copy(limits, p.parseLimits(r, "value", VHostLimitNames()))
		if len(limits) > 0 {
			p.planLimits(&p.vhostLimits, r, fmt.Sprintf("limits of vhost '%s'", vhost), meta.VHostLimitsSetting(vhost), limits)
		}
	case component == PolicyComponent:
		nested := &record{line: r.line, fields: r.object("value"), errs: r.errs, description: r.description, fromFile: true}
		p.planPolicy(nested, name, p.requireVHost(r), true, r.table(annotationField))
	default:
		p.recordSkipped(r, "%s: Warren does not support this component", r.description)
	}
}

func (p *Plan) planGlobalParameter(r *record) {
	name := r.requiredText("name")
	r.description = fmt.Sprintf("global parameter '%s'", name)
	if !r.has("value") {
		p.errs.add(r.line, "%s: no value given", r.description)
		return
	}
	value, err := json.Marshal(plainJSON(r.fields["value"]))
	if err != nil {
		p.errs.add(r.line, "%s: %v", r.description, err)
		return
	}
	if current, ok := p.view.Setting(meta.GlobalParameterSetting(name)); !ok || !sameJSON(current, value) {
		p.planAdminChange(r, r.description, meta.SettingPut{Name: meta.GlobalParameterSetting(name), Value: string(value)})
	}
}

// sameJSON reports whether text has the value that json.Marshal wrote, apart from spaces and the order of keys.
func sameJSON(text string, marshalled []byte) bool {
	p, err := readJSON(text)
	if err != nil {
		return false
	}
	b, err := json.Marshal(plainJSON(p))
	return err == nil && bytes.Equal(b, marshalled)
}

// isUnsupportedPolicyKey reports whether a policy key belongs to a current or former RabbitMQ feature that
// Warren lacks or does not need, such as mirroring.
func isUnsupportedPolicyKey(key string) bool {
	for _, feature := range []string{"ha-", "stream-", "shards-", "queue-master-", "target-group-", "initial-cluster-", "max-age", "message-interceptor",
		"consumer-disconnected-", "routing-key"} { // the last belongs to the sharding plugin
		if strings.HasPrefix(key, feature) {
			return true
		}
	}
	return false
}

func (p *Plan) planPolicy(r *record, name, vhost string, operator bool, annotation mq.Table) {
	r.description = fmt.Sprintf("policy '%s' in vhost '%s'", name, vhost)
	if operator {
		r.description = "operator " + r.description
	}
	policy := meta.Policy{
		VHost: vhost, Name: name, Operator: operator, Pattern: r.requiredText("pattern"), ApplyTo: r.text("apply-to", meta.ApplyToAll),
		Priority: r.integer("priority", 0),
	}
	r.checkSettings("definition", "")
	policy.Definition, policy.Given = annotate(r.table("definition"), "", annotation)
	var droppedKeys []string
	policy.Definition = slices.DeleteFunc(policy.Definition, func(f mq.Field) bool {
		// Mirroring keys ("ha-") are kept in a regular policy if the file comes from Warren, which accepts
		// such policies. The keys have no effect, but the policy overrides policies of lower priority.
		drop := isUnsupportedPolicyKey(f.Key) && (!p.fromWarren || operator || !strings.HasPrefix(f.Key, "ha-"))
		if queuearg.PolicyKey(f.Key).Support == queuearg.StreamsOnly && !operator {
			drop = false
		}
		if drop {
			droppedKeys = append(droppedKeys, f.Key)
		}
		return drop
	})
	if len(droppedKeys) > 0 && len(policy.Definition) == 0 {
		if !p.keepEmptyPolicies {
			p.recordSkipped(r, "%s: Warren supports none of its keys: %s; policies of lower priority apply instead", r.description, strings.Join(droppedKeys, ", "))
			return
		}
		// A policy cannot be empty, so use a placeholder key that has no effect and is also valid in operator
		// policies.
		policy.Definition, policy.Given = mq.Table{{Key: "max-in-memory-length", Value: int64(0)}}, nil
	}
	for _, key := range droppedKeys {
		p.recordSkipped(r, "key '%s' of %s: Warren ignores this key; the rest of the policy applies", key, r.description)
	}
	if op := (meta.PolicySet{Policy: policy}); !p.view.IsNoOp(op) {
		p.planAdminChange(r, r.description, op)
	}
}

// newObjectKey returns the key of a queue or an exchange, and whether it neither exists nor is planned
// already.
func (p *Plan) newObjectKey(r *record, kind string, planned map[objectKey]mq.Op, exists func(objectKey) bool) (objectKey, bool) {
	key := objectKey{name: r.requiredText("name"), vhost: p.requireVHost(r)}
	r.description = fmt.Sprintf("%s '%s' in vhost '%s'", kind, key.name, key.vhost)
	return key, planned[key] == nil && !exists(key)
}

// planDeclaration plans a queue or an exchange. It is skipped if it needs an unsupported feature.
func (p *Plan) planDeclaration(r *record, ops *[]plannedOp, planned map[objectKey]mq.Op, key objectKey, op mq.Op) {
	err := p.cluster.CheckDeclaration(key.vhost, op)
	if q, ok := op.(mq.QueueDeclare); ok && err != nil && p.fromWarren { // an older build may have written the file
		q.KeepsInvalidArgs = true
		remaining := p.cluster.CheckDeclaration(key.vhost, q)
		if remaining == nil {
			p.recordSkipped(r, "an argument of %s, which is kept without effect: %v", r.description, err)
		}
		op, err = q, remaining
	}
	var mqErr *mq.Error
	switch {
	case errors.As(err, &mqErr) && mqErr.Code == mq.NotImplemented:
		p.recordSkipped(r, "%s: %s", r.description, mqErr.Text)
	case err != nil:
		p.errs.add(r.line, "%s: %v", r.description, err)
	default:
		*ops, planned[key] = append(*ops, plannedOp{description: r.description, vhost: key.vhost, op: op}), op
	}
}

func (p *Plan) planExchange(r *record) {
	key, isNew := p.newObjectKey(r, "exchange", p.plannedExchanges, func(at objectKey) bool { return p.view.Exchange(at.vhost, at.name) != nil })
	if x := p.view.Exchange(key.vhost, key.name); x != nil {
		p.compareExchange(r, x)
	}
	if !isNew || key.name == "" || strings.HasPrefix(key.name, "amq.") {
		return
	}
	p.planDeclaration(r, &p.exchanges, p.plannedExchanges, key, mq.ExchangeDeclare{
		Name: key.name, Type: r.requiredText("type"), Durable: r.flag("durable", true), AutoDelete: r.flag("auto_delete", false),
		Internal: r.flag("internal", false), Args: p.readArguments(r),
	})
}

func (p *Plan) planQueue(r *record) {
	key, isNew := p.newObjectKey(r, "queue", p.plannedQueues, func(at objectKey) bool { return p.view.Queue(at.vhost, at.name) != nil })
	if q := p.view.Queue(key.vhost, key.name); q != nil && p.updateQueue != nil {
		p.planUpdate(r, q)
	} else if q != nil {
		p.compareQueue(r, q)
	}
	if !isNew {
		return
	}

	r.checkSettings("arguments", "x-")
	h := cmp.Or(p.vhosts[key.vhost], p.view.VHost(key.vhost))
	args := p.queueArguments(r, defaultsToQuorum(h))
	durable, autoDelete := r.flag("durable", true), r.flag("auto_delete", false)
	if _, hasType := args.Get(queueTypeKey); !hasType && defaultsToStream(h) && durable && !autoDelete { // so that its arguments are checked as a stream's
		args = append(mq.Table{{Key: queueTypeKey, Value: "stream"}}, args...)
	}
	serverNamed := strings.HasPrefix(key.name, "amq.")
	switch {
	case serverNamed && !p.isBackup:
		p.recordSkipped(r, "%s: the queue is server-named; its client will declare a new one", r.description)
	default:
		p.planDeclaration(r, &p.queues, p.plannedQueues, key, mq.QueueDeclare{
			Name:       key.name,
			Durable:    durable,
			AutoDelete: autoDelete,
			Args:       args,
			Restored:   serverNamed,
			Paused:     r.flag("paused", false),
			Former:     p.readFormer(r),
		})
	}
}

// UserAfter returns a user's record after Apply, and the hash of the old password that Apply would give the user, if any.
func (p *Plan) UserAfter(name string) (u *meta.User, oldHash string) {
	u = p.view.User(name)
	for _, x := range p.adminChanges {
		switch op := x.change.(type) {
		case meta.UserPut:
			if op.Name == name {
				u = new(meta.User(op))
			}
		case meta.OldPasswordPut:
			if op.User == name {
				oldHash = op.Hash
			}
		}
	}
	return u, oldHash
}
