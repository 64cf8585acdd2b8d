package management

import (
	"encoding/json"
	"fmt"
	"maps"
	"net/http"
	"os"
	"path"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/internal/longtest"
	"warren/management/api"
	"warren/management/objects"
	"warren/node/nodetest"
)

// unaffectedByWorkload matches the measured values that the workload on one healthy node does not change.
var unaffectedByWorkload = regexp.MustCompile(`^(` + strings.Join([]string{
	// Settings, limits and names.
	`\S+ (.*\.)?(port|peer_port|number|channel_max|frame_max|timeout|processors|group|groups_led|cluster_replicas|(cluster|supported)_feature_level|(fd|sockets)_total|(mem|disk_free)_limit)`,
	`\S+ (.*\.)?(arguments.*|tags|effective_policy_definition|object_totals\.exchanges)`,
	`metrics .*(_info|_limit_bytes|_max_fds|_max_bytes|_start_time_seconds|_feature_level)`,
	// Copies of the items of /api/consumers.
	`\S+ consumer_details\..*`,
	// Failures, rare removals, alarms, other nodes and full memory, which have tests of their own.
	`nodes silent_ms`, `queues removals\.reasons\.(dead_letter_destination_full|delivery_limit|duplicate|moved|purged|rejected)`,
	`metrics (rabbitmq_(alarms|raft|unreachable)|warren_(raft|snapshots?|queues_without|state|peer|bodies|damaged))_.*`,
	`metrics warren_(deliveries_recalled|direct_replies_dropped|messages_deduplicated|messages_refused|dead_letters_dropped|unconfirmed_publishes_dropped)_total`,
	`nodes memory_budget.*`, `metrics warren_(budget_.*|memory_backstop_engaged|node_unfit|node_ready|node_service)`,
	// Protections, which an ordinary workload does not engage.
	`metrics warren_(cpu_scarcity|(protection_engaged|flow_waits|leaders_balanced|queues_rebalanced)_total)`,
	// Short, slow and damaged disks, and lost routes, which have tests of their own.
	`metrics warren_(blocked_queues|disk_stall_seconds|(kept_messages_gave_way|transient_messages_lost|messages_misrouted)_total)`,
	// The workload pages nothing out. See TestPageOutIsReportedAsBackgroundIO and the tests of storage/background.
	`metrics warren_(background_.*|transient_disk_bytes)`,
	// The log takes whole files, and the workload does not fill one.
	`overview space\.disks\.log_bytes`,
	// Links and events, which have tests of their own.
	`metrics rabbitmq_(federation_links|shovel_dynamic)`, `metrics warren_events_dropped_total`,
	// The role of a standby, on which the tests of the alerts depend.
	`metrics warren_standby_passive`,
	// The workload has no standby.
	`metrics warren_standby_pause_seconds_total`,
	// Backups, which have TestLastBackupSurvivesRestart.
	`metrics warren_backup_last_success_timestamp_seconds`,
	// Clocks, which have TestWrongClockDecidesNothing.
	`metrics warren_clock_.*`,
	// MQTT, which has TestMQTTMetrics.
	`metrics warren_mqtt_.*`,
	// Pauses and rate limits, which have tests of their own.
	`metrics warren_queue_(paused|max_delivery_rate)`,
	// Trends need 30 s of samples, and a lower bound needs a restart or a move.
	`queues (backlog_rate|time_to_empty)`, `metrics warren_queue_(backlog_growth_per_second|oldest_message_age_lower_bound)`,
	// States that are too brief to be observed reliably, or that depend on the system.
	`\S+ (.*\.)?(run_queue|send_pend|messages_unconfirmed|(disk_free|fd_used|sockets_used|proc_used|mem_used)_details\.rate|disk_free|memory\.(total\..*|other_system|other_proc|allocated_unused))`,
	`metrics .*(_run_queue|_pending_packets|_unconfirmed|_available_bytes|_process_(network|virtual).*)`,
}, "|") + `)$`)

// observations holds the values seen for each field, keyed by the kind of response and the field's name.
type observations map[string]map[string]bool

// emptiness is recorded in place of a list or an object, and is true if it is empty.
type emptiness bool

func (o observations) record(name string, value any) {
	if o[name] == nil {
		o[name] = map[string]bool{}
	}
	o[name][typedText(value)] = true
}

func typedText(value any) string { return fmt.Sprintf("%T %[1]v", value) }

func (o observations) recordJSON(name string, v any) {
	switch v := v.(type) {
	case []any:
		o.record(name, emptiness(len(v) == 0))
		for _, item := range v {
			if _, isText := item.(string); !isText {
				o.recordJSON(name, item)
			}
		}
	case map[string]any:
		o.record(name, emptiness(len(v) == 0))
		for key, item := range v {
			o.recordJSON(strings.Replace(name+"."+key, " .", " ", 1), item)
		}
	default:
		o.record(name, v)
	}
}

func (o observations) scrape(n *nodetest.Node) {
	n.T.Helper()
	var channel string
	for _, p := range []string{
		"overview", "nodes", "nodes/one?memory=true", "vhosts", "queues", "queues/%2F/held", "exchanges", "exchanges/%2F/amq.direct",
		"connections", "consumers", "channels", "channels/", "auth/attempts/one",
	} {
		if p == "channels/" {
			p += strings.NewReplacer(" ", "%20", ">", "%3E").Replace(channel)
		}
		var v any
		if code, body := n.HTTPCall(http.MethodGet, "/api/"+p, "guest"); code == http.StatusOK && json.Unmarshal(body, &v) == nil {
			o.recordJSON(strings.FieldsFunc(p, func(c rune) bool { return c == '/' || c == '?' })[0]+" ", v)
		}
		if all, _ := v.([]any); p == "channels" && len(all) > 0 {
			channel = all[0].(map[string]any)["name"].(string)
		}
	}
	for _, p := range []string{"", "/per-object", "/detailed?family=vhost_status&family=exchange_names"} {
		_, body := n.HTTPCall(http.MethodGet, "/metrics"+p, "guest")
		for line := range strings.Lines(string(body)) {
			if strings.HasPrefix(line, "rabbitmq_") || strings.HasPrefix(line, "warren_") {
				var value float64
				fmt.Sscan(line[strings.LastIndexByte(line, ' '):], &value)
				o.record("metrics "+line[:strings.IndexAny(line, "{ ")], value)
			}
		}
	}
}

// unchangedFields returns the numbers that never changed, and the lists and objects that were always empty.
func (o observations) unchangedFields(documented []string) (names []string) {
	for name, values := range o {
		distinct := slices.Collect(maps.Keys(values))
		if len(distinct) == 1 && (strings.HasPrefix(distinct[0], "float64") || distinct[0] == typedText(emptiness(true))) && !unaffectedByWorkload.MatchString(name) &&
			!slices.ContainsFunc(documented, func(pattern string) bool { return matchesGlob(pattern, name) }) {
			names = append(names, name)
		}
	}
	slices.Sort(names)
	return names
}

func matchesGlob(pattern, name string) bool {
	ok, _ := path.Match(pattern, name)
	return ok
}

// documentedConstants returns the patterns in the table of constant fields in docs/reference/http-api.md.
func documentedConstants(t *testing.T) (patterns []string) {
	text, err := os.ReadFile("../../../docs/reference/http-api.md")
	if err != nil {
		t.Fatal(err)
	}
	_, section, _ := strings.Cut(string(text), "\n## Constant fields\n")
	section, _, _ = strings.Cut(section, "\n## ")
	quoted := regexp.MustCompile("`([^`]+)`")
	for line := range strings.Lines(section) {
		if cells := strings.Split(line, "|"); len(cells) > 3 {
			for _, kind := range quoted.FindAllStringSubmatch(cells[1], -1) {
				for _, field := range quoted.FindAllStringSubmatch(cells[2], -1) {
					patterns = append(patterns, path.Base(kind[1])+" "+field[1])
				}
			}
		}
	}
	return patterns
}

func TestEveryFieldIsMeasuredOrDocumentedAsConstant(t *testing.T) {
	longtest.Require(t, "waits for samples on the real clock, because log writes take no simulated time")
	t.Parallel() // waits for a sample, for the rates
	n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
	seen, documented := observations{}, documentedConstants(t)
	seen.scrape(n)
	// A rate covers only the latest sample, and on a busy machine one round of the workload spans several
	// samples. The test therefore also scrapes just after the first sample that follows each round, and
	// limits the number of rounds instead of the time.
	for round := 0; round < 2 || round < 12 && len(seen.unchangedFields(documented)) > 0; round++ {
		runWorkload(t, n, round, func() { seen.scrape(n) })
		const interval = api.TickSeconds * time.Second
		<-time.After(time.Until(time.Now().Truncate(interval).Add(interval + 200*time.Millisecond)))
		seen.scrape(n)
	}
	if names := seen.unchangedFields(documented); len(names) > 0 {
		t.Errorf("these fields never change, but docs/reference/http-api.md does not list them as constant:\n%s", strings.Join(names, "\n"))
	}
	for _, pattern := range documented {
		found := false
		for name, values := range seen {
			if !matchesGlob(pattern, name) {
				continue
			}
			found = true
			if len(values) > 1 {
				t.Errorf("%s is documented as constant, but had the values %v", name, slices.Sorted(maps.Keys(values)))
			}
		}
		if !found {
			t.Errorf("%s is documented as constant, but is in no response", pattern)
		}
	}
}

// runWorkload exercises every counter, and calls observe while messages and a transaction are outstanding.
func runWorkload(t *testing.T, n *nodetest.Node, round int, observe func()) {
	t.Helper()
	check := func(err error) {
		t.Helper()
		if err != nil {
			t.Fatal(err)
		}
	}
	if _, err := n.TryDial("guest:wrong"); err == nil {
		t.Fatal("a wrong password was accepted")
	}
	shortLived := n.Dial("passing")
	tx, err := shortLived.Channel()
	check(err)
	_, err = shortLived.Channel()
	check(err)
	ch := n.Channel() // stays open
	check(ch.Qos(1+round, 0, false))
	check(ch.Qos(100+round, 0, true))
	deadLetterArgs := amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "held"}
	queues := map[string]amqp091.Table{
		"held": nil, "got": nil, "auto": nil, "gone": nil, "expired": {"x-message-ttl": 0}, "short": {"x-max-length": 1},
		"failing": {"x-queue-type": "quorum", "x-delivery-limit": 0, "x-dead-letter-exchange": "amq.fanout"}, "rejected": deadLetterArgs,
		"limited": {"x-queue-type": "quorum", "x-delivery-limit": 5},
		"retried": {"x-queue-type": "quorum", "x-delayed-retry-type": "all", "x-delayed-retry-min": 600_000},
	}
	for name, args := range queues {
		_, err = ch.QueueDeclare(name, true, false, false, false, args)
		check(err)
		for range 6 + round {
			check(ch.Publish("", name, false, false, amqp091.Publishing{Timestamp: time.Unix(int64(1+len(name)), 0), Body: make([]byte, 10+round)}))
		}
	}
	check(ch.Publish("amq.direct", "", true, false, amqp091.Publishing{}))
	check(ch.Publish("amq.direct", "", false, false, amqp091.Publishing{}))
	inAnHour := amqp091.Table{"x-opt-delivery-time": time.Now().Add(time.Hour).UnixMilli()}
	check(ch.Publish("", "retried", false, false, amqp091.Publishing{Headers: inAnHour}))
	nodetest.Publish(t, ch, "got", "last")
	_, err = ch.Consume("auto", "auto", true, false, false, false, nil)
	check(err)
	deliveries, err := ch.Consume("held", "", false, false, false, false, amqp091.Table{"x-consumer-timeout": 600_000})
	check(err)
	check((<-deliveries).Nack(false, true))
	check((<-deliveries).Ack(false))
	nodetest.GetBody(t, ch, "got")
	for name, requeue := range map[string]bool{"rejected": false, "failing": true, "retried": true} {
		d, _, err := ch.Get(name, false)
		check(err)
		check(d.Reject(requeue))
	}
	_, _, err = ch.Get("expired", true)
	check(err)
	check(tx.Tx())
	d, _, err := tx.Get("got", false)
	check(err)
	check(d.Ack(false))
	check(tx.Publish("", "got", false, false, amqp091.Publishing{}))
	_, err = tx.QueueDelete("gone", false, false, false)
	check(err)
	runtime.GC()
	observe()
	check(ch.Cancel("auto", false))
	check(shortLived.Close())
}

func TestEveryMetricIsDocumented(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		page, err := os.ReadFile("../../../docs/reference/metrics.md")
		if err != nil {
			t.Fatal(err)
		}
		documented := map[string]bool{} // by name and type
		for _, row := range regexp.MustCompile("(?m)^\\| `([^|]+)` \\| (\\w+) \\|").FindAllStringSubmatch(string(page), -1) {
			for name := range strings.SplitSeq(row[1], "`, `") {
				documented[name+" "+row[2]] = true
			}
		}
		n := nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()
		runWorkload(t, n, 0, func() {
			for _, p := range []string{"", "/per-object", "/memory-breakdown", "/detailed?family=" + strings.Join(objects.Families(), "&family=")} {
				code, body := n.HTTPCall(http.MethodGet, "/metrics"+p, "guest")
				found := regexp.MustCompile(`(?m)^# TYPE (.*)$`).FindAllStringSubmatch(string(body), -1)
				if code != http.StatusOK || len(found) == 0 {
					t.Errorf("/metrics%s: status %d with %d metrics", p, code, len(found))
				}
				for _, metric := range found {
					if !documented[metric[1]] {
						t.Errorf("/metrics%s has %s, which docs/reference/metrics.md lacks", p, metric[1])
					}
				}
			}
		})
	})
}
