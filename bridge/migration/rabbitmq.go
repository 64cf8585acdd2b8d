package migration

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/amqp/client"
	"warren/bridge/migration/rounds"
	"warren/fsm/meta"
	"warren/management/api"
)

const (
	// queryTimeout limits a request to one node, and transferTimeout one that carries definitions.
	queryTimeout     = 15 * time.Second
	transferTimeout  = 2 * time.Minute
	responseBytesMax = 256 << 20
	definitionsPath  = "/api/definitions"
	// termWait limits the request for a queue's term while a node is down.
	termWait = 2 * time.Second
)

var (
	errNotFound = errors.New("status 404")
	// errNoStatistics is the response to a request that needs statistics, if RabbitMQ's setting
	// management.disable_stats or management_agent.disable_metrics_collector is on.
	errNoStatistics = errors.New("RabbitMQ's statistics are off")
	errAlarms       = errors.New("RabbitMQ has a resource alarm")
)

const alarmsPath = "/api/health/checks/alarms"

// noResponseError is the error of a request to which no node has given a complete response.
type noResponseError struct{ error }

func (e noResponseError) Unwrap() error { return e.error }

// rabbitMQ is a client of RabbitMQ's management API.
type rabbitMQ struct {
	source api.MigrationSource
	http   *http.Client
}

func (s *Service) rabbitMQ(source api.MigrationSource) rabbitMQ {
	return rabbitMQ{source, &http.Client{
		Transport:     &http.Transport{DialContext: s.Dialer.DialContext, DisableKeepAlives: true},
		CheckRedirect: func(*http.Request, []*http.Request) error { return http.ErrUseLastResponse }, // the login is for this host
	}}
}

// request tries the URLs in their order, and returns the first successful response.
func (r rabbitMQ) request(ctx context.Context, method, path string, body []byte) (response []byte, err error) {
	gotResponse := false
	for _, base := range r.source.URLs {
		var refused bool
		if response, refused, err = r.requestFromNode(ctx, base, method, path, body); err == nil {
			return response, nil
		}
		path, _, _ := strings.Cut(path, "?")
		gotResponse, err = gotResponse || refused, fmt.Errorf("%s %s%s: %w", method, base, path, err)
	}
	if err != nil && !gotResponse {
		err = noResponseError{err}
	}
	return nil, err
}

func (r rabbitMQ) requestFromNode(ctx context.Context, base, method, path string, body []byte) (_ []byte, refused bool, _ error) {
	timeout := queryTimeout
	if path == definitionsPath {
		timeout = transferTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	req, err := http.NewRequestWithContext(ctx, method, base+path, bytes.NewReader(body))
	if err != nil {
		return nil, false, err
	}
	req.SetBasicAuth(r.source.User, r.source.Password)
	req.Header.Set("Content-Type", "application/json")
	resp, err := r.http.Do(req)
	if err != nil {
		return nil, false, cmp.Or(errors.Unwrap(err), err) // without the URL
	}
	defer resp.Body.Close()
	text, err := io.ReadAll(io.LimitReader(resp.Body, responseBytesMax))
	if resp.StatusCode == http.StatusUnauthorized {
		return nil, true, fmt.Errorf("the login of '%s' was refused: check the password, and that the user has the tag administrator", r.source.User)
	}
	if resp.StatusCode == http.StatusNotFound {
		return nil, true, errNotFound
	}
	if resp.StatusCode/100 != 2 {
		var refusal struct{ Reason string }
		_ = json.Unmarshal(text, &refusal) // without a reason, only the status is reported
		switch {
		case resp.StatusCode == http.StatusBadRequest && strings.HasPrefix(refusal.Reason, "Stats in management UI are disabled"):
			return nil, true, errNoStatistics
		case resp.StatusCode == http.StatusServiceUnavailable && path == alarmsPath && refusal.Reason != "":
			return nil, true, errAlarms
		}
		byProxy := resp.StatusCode >= http.StatusBadGateway && resp.StatusCode <= http.StatusGatewayTimeout
		return nil, !byProxy, fmt.Errorf("status %d %.300s", resp.StatusCode, refusal.Reason)
	}
	return text, false, err
}

func get[T any](ctx context.Context, r rabbitMQ, path string) (result T, _ error) {
	text, err := r.request(ctx, http.MethodGet, path, nil)
	if err == nil && json.Unmarshal(text, &result) != nil {
		err = fmt.Errorf("GET %s: the response is not from RabbitMQ's management API", path)
	}
	return result, err
}

// object is a JSON object. Erlang writes an empty one as a list.
type object map[string]any

// UnmarshalJSON implements json.Unmarshaler.
func (o *object) UnmarshalJSON(text []byte) error {
	if !bytes.HasPrefix(text, []byte("{")) {
		return nil
	}
	d := json.NewDecoder(bytes.NewReader(text))
	d.UseNumber()
	return d.Decode((*map[string]any)(o))
}

// text returns a value as text, or "" if it is missing.
func (o object) text(key string) string {
	if o[key] == nil {
		return ""
	}
	return fmt.Sprint(o[key])
}

func (o object) child(key string) object {
	child, _ := o[key].(map[string]any)
	return child
}

type remoteNode struct {
	Name       string
	Running    bool
	UptimeMs   int64 `json:"uptime"`
	Memory     bool  `json:"mem_alarm"`
	Disk       bool  `json:"disk_free_alarm"`
	Partitions []string
}

func (r rabbitMQ) nodes(ctx context.Context) ([]remoteNode, error) {
	return get[[]remoteNode](ctx, r, "/api/nodes?columns=name,running,uptime,mem_alarm,disk_free_alarm,partitions")
}

type remoteQueue struct {
	VHost, Name, Type, Leader, State string
	Node                             string
	Durable, Exclusive               bool
	AutoDelete                       bool `json:"auto_delete"`
	Messages                         int64
	Ready                            int64 `json:"messages_ready"`
	Bytes                            int64 `json:"message_bytes"`
	Arguments                        object
	Policy                           object        `json:"effective_policy_definition"`
	OperatorPolicy                   string        `json:"operator_policy"`
	operatorPolicy                   *remotePolicy // the policy that OperatorPolicy names; read only if liftLimitCommand needs it

	policyUnknown    bool // see derivePolicy
	keepsDeadLetters bool // see queueRecord
	accepted         acceptedRisks
}

// withRecord returns q with the facts that the migration has stored about it.
func (q remoteQueue) withRecord(v *meta.View) remoteQueue {
	r, _ := recordOf(v, q.objectKey())
	q.keepsDeadLetters, q.accepted = r.KeepsDeadLetters, acceptedRisksOf(v, q.objectKey())
	return q
}

type remotePolicy struct {
	Priority   int64
	Definition object
}

const queueColumns = "?columns=vhost,name,type,node,leader,state,durable,exclusive,auto_delete,messages,messages_ready," +
	"message_bytes,arguments,effective_policy_definition"

func (q remoteQueue) objectKey() objectKey { return objectKey{q.VHost, q.Name} }

// notReadyCount returns how many messages await an acknowledgement, a delayed retry or dead-lettering.
func (q remoteQueue) notReadyCount() int64 { return q.Messages - q.Ready }

func (q remoteQueue) isRunning() bool {
	return slices.Contains([]string{"", "running", "idle", "flow"}, q.State)
}

// settingValues returns the values that a queue's argument and policy give a key, in that order.
func (q remoteQueue) settingValues(key string) (all []string) {
	for _, value := range []any{q.Arguments["x-"+key], q.Policy[key]} {
		if value != nil {
			all = append(all, fmt.Sprint(value))
		}
	}
	return all
}

// hasSetting reports whether a queue's argument or policy gives a key a value that begins with prefix.
func (q remoteQueue) hasSetting(key, prefix string) bool {
	return slices.ContainsFunc(q.settingValues(key), func(value string) bool { return strings.HasPrefix(value, prefix) })
}

func (r rabbitMQ) queue(ctx context.Context, key objectKey) (remoteQueue, error) {
	return get[remoteQueue](ctx, r, "/api/queues/"+key.path()+queueColumns)
}

// queues returns the applications' queues, with their sizes and policies from RabbitMQ's statistics if it has any.
func (r rabbitMQ) queues(ctx context.Context) ([]remoteQueue, error) {
	all, err := r.currentQueues(ctx)
	if err != nil {
		return nil, err
	}
	statistics, err := r.listQueues(ctx, "")
	for _, q := range statistics {
		if i, found := slices.BinarySearchFunc(all, q, func(a, b remoteQueue) int { return a.objectKey().compare(b.objectKey()) }); found {
			if all[i].Bytes, all[i].Policy = q.Bytes, q.Policy; q.Type == "stream" {
				all[i].Messages = q.Messages
			}
		}
	}
	return all, err
}

// currentQueues returns the applications' queues without RabbitMQ's statistics. The counts of classic queues are
// current, and those of quorum queues a few seconds old.
func (r rabbitMQ) currentQueues(ctx context.Context) ([]remoteQueue, error) {
	return r.listQueues(ctx, "&disable_stats=true&enable_queue_totals=true")
}

func (r rabbitMQ) vhosts(ctx context.Context) (names []string, _ error) {
	all, err := get[[]object](ctx, r, "/api/vhosts?disable_stats=true&columns=name")
	for _, o := range all {
		names = append(names, o.text("name"))
	}
	slices.Sort(names)
	return names, err
}

func (r rabbitMQ) listQueues(ctx context.Context, options string) ([]remoteQueue, error) {
	all, err := get[[]remoteQueue](ctx, r, "/api/queues"+queueColumns+options)
	slices.SortFunc(all, func(a, b remoteQueue) int { return a.objectKey().compare(b.objectKey()) })
	return slices.DeleteFunc(all, func(q remoteQueue) bool { return isMigrationObject(q.Name) }), err
}

// isMigrationObject reports whether a migration created the queue, exchange or consumer with this name, or
// federation created it for one of the migration's exchanges. Federation's queues must get no link: each link
// adds an exchange, for which federation would add another queue, without end.
func isMigrationObject(name string) bool {
	return strings.HasPrefix(name, rounds.Prefix) || strings.HasPrefix(name, "federation: ") && strings.Contains(name, rounds.Prefix)
}

// health returns the state of RabbitMQ and of one queue.
func (r rabbitMQ) health(ctx context.Context, p product, key objectKey) (h rounds.Health, _ error) {
	q, err := r.queue(ctx, key)
	if err != nil {
		return h, err
	}
	nodes, err := r.nodes(ctx)
	for i, n := range nodes {
		uptime := time.Duration(n.UptimeMs) * time.Millisecond
		if !n.Running || len(n.Partitions) > 0 {
			uptime = 0
		}
		if h.Alarm = h.Alarm || n.Memory || n.Disk; i == 0 || uptime < h.Uptime {
			h.Uptime = uptime
		}
	}
	if slices.ContainsFunc(nodes, func(n remoteNode) bool { return n.Running && n.UptimeMs == 0 }) { // it reports no alarms either
		_, err := r.request(ctx, http.MethodGet, alarmsPath, nil)
		h.Alarm = h.Alarm || errors.Is(err, errAlarms)
	}
	if p.isWarren() {
		return h, err // a Warren node completes a publish whichever node leads the queue
	}
	if !q.isRunning() {
		h.Uptime = 0
	}
	var term uint64
	if h.Uptime == 0 {
		// While Uptime is 0, the link does not trust its ledger's receipts, so only the next session needs
		// the term. A node that is down can delay the request, so it gets a short timeout.
		ctx, cancel := context.WithTimeout(ctx, termWait)
		defer cancel()
		term, _ = r.term(ctx, q)
	} else if err == nil {
		term, err = r.term(ctx, q)
	}
	h.Leader = client.Window(q.Leader) + term
	return h, err
}

// term returns the Raft term of a quorum queue, or 0 for other queues. Unlike the leader's name, the term is
// always current, and it changes when the leader's process restarts. term fails if no node responds, because
// the caller would mistake 0 for a change of leader.
func (r rabbitMQ) term(ctx context.Context, q remoteQueue) (term uint64, _ error) {
	if q.Type != "quorum" {
		return 0, nil
	}
	members, err := get[[]object](ctx, r, "/api/queues/quorum/"+q.objectKey().path()+"/status")
	if _, noResponse := errors.AsType[noResponseError](err); noResponse { // other errors are ignored, because older versions lack this endpoint
		return 0, err
	}
	for _, member := range members {
		n, _ := strconv.ParseUint(member.text("Term"), 10, 64) // a member that is down reports no term
		term = max(term, n)
	}
	return term, nil
}

// policies returns the policies and the operator policies of a vhost, or of all for "".
func (r rabbitMQ) policies(ctx context.Context, vhost string) (all []meta.Policy, _ error) {
	for _, path := range []string{"/api/policies", "/api/operator-policies"} {
		operator := path != "/api/policies"
		if vhost != "" {
			path += "/" + url.PathEscape(vhost)
		}
		listed, err := get[[]object](ctx, r, path)
		if err != nil {
			return nil, err
		}
		for _, o := range listed {
			all = append(all, o.asPolicy(operator))
		}
	}
	return all, nil
}

type remoteConsumer struct {
	Tag       string `json:"consumer_tag"`
	Exclusive bool
	Queue     struct{ VHost, Name string }
}

// consumers returns the applications' consumers by their queues. It fails with errNoStatistics if RabbitMQ does not
// list them.
func (r rabbitMQ) consumers(ctx context.Context) (map[objectKey][]remoteConsumer, error) {
	all, err := get[[]remoteConsumer](ctx, r, "/api/consumers")
	byQueue := map[objectKey][]remoteConsumer{}
	for _, c := range all {
		if key := (objectKey{c.Queue.VHost, c.Queue.Name}); !isMigrationObject(c.Tag) {
			byQueue[key] = append(byQueue[key], c)
		}
	}
	return byQueue, err
}

// listedClients returns the applications' connections, grouped by vhost, user, host, name and protocol. listsAny is
// false if RabbitMQ lists no connection at all.
func (r rabbitMQ) listedClients(ctx context.Context, scope scope) (_ []api.MigrationClient, listsAny bool, _ error) {
	all, err := get[[]object](ctx, r, "/api/connections?columns=vhost,user,peer_host,protocol,client_properties")
	counts := map[api.MigrationClient]int{}
	for _, c := range all {
		properties := c.child("client_properties")
		name := cmp.Or(properties.text("connection_name"), properties.text("product"))
		if (c.text("user") != r.source.User || !isMigrationObject(name)) && (c.text("vhost") == "" || scope.hasVHost(c.text("vhost"))) {
			counts[api.MigrationClient{VHost: c.text("vhost"), User: c.text("user"), Host: c.text("peer_host"), Name: name, Protocol: c.text("protocol")}]++
		}
	}
	groups := slices.AppendSeq([]api.MigrationClient{}, maps.Keys(counts))
	for i, g := range groups {
		groups[i].Connections = counts[g]
	}
	slices.SortFunc(groups, func(a, b api.MigrationClient) int { return cmp.Compare(fmt.Sprint(a), fmt.Sprint(b)) })
	return groups, len(all) > 0, err
}

// userIDFilter returns a function that reports whether RabbitMQ accepts a user_id from the migration's user.
func (r rabbitMQ) userIDFilter(ctx context.Context) (func(string) bool, error) {
	user, err := get[object](ctx, r, "/api/whoami")
	impersonator := strings.Contains(user.text("tags"), "impersonator") // a list, or a text in older versions
	return func(id string) bool { return impersonator || id == r.source.User }, err
}
