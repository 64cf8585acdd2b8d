package management

import (
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	"warren/management/command"
	"warren/mq"
	"warren/node"
	"warren/node/nodetest"
)

// changeOptions converts words such as "--set k=v --dry-run" to the options that the CLI sends.
func changeOptions(words string) map[string]string {
	options, repeated := map[string]string{}, map[string][]string{}
	for _, option := range strings.Split(" "+words, " --")[1:] {
		name, value, hasValue := strings.Cut(option, " ")
		options[name] = "true"
		if hasValue {
			repeated[name] = append(repeated[name], value)
			b, _ := json.Marshal(repeated[name])
			options[name] = string(b)
		}
	}
	return options
}

// expectChange runs change_queue, which must succeed and print all of wanted.
func expectChange(t *testing.T, n *nodetest.Node, queue, words string, wanted ...string) string {
	t.Helper()
	out, err := n.RunCtl("change_queue", changeOptions(words), queue)
	if err != nil {
		t.Fatalf("change_queue %s %s: %v", queue, words, err)
	}
	expectTexts(t, out, wanted...)
	return out
}

func expectTexts(t *testing.T, out string, wanted ...string) {
	t.Helper()
	for _, want := range wanted {
		if !strings.Contains(out, want) {
			t.Errorf("the output lacks %q:\n%s", want, out)
		}
	}
}

func expectReady(t *testing.T, n *nodetest.Node, queue string, want int) {
	t.Helper()
	nodetest.PassTime(t, time.Second)
	n.ExpectCtl(fmt.Sprintf("\n%s\t%d\n", queue, want), "list_queues", "name", "messages_ready")
}

// tryDeclare uses a channel of its own, because a refusal closes it.
func tryDeclare(n *nodetest.Node, queue string, durable bool, args amqp091.Table) error {
	_, err := n.Channel().QueueDeclare(queue, durable, false, false, false, args)
	return err
}

func declareFilledTransient(t *testing.T, ch *amqp091.Channel, queue string, count int) {
	t.Helper()
	_, err := ch.QueueDeclare(queue, false, false, false, false, nil)
	nodetest.MustSucceed(t, err)
	for i := range count {
		nodetest.Publish(t, ch, queue, fmt.Sprint(i+1))
	}
}

func TestChangeQueueShowsEachStepOfARollOut(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		const change = "--set x-message-ttl=60000 --unset x-max-length"
		oldArgs, newArgs := amqp091.Table{"x-max-length": 50}, amqp091.Table{"x-message-ttl": 60000}
		columns := []string{"name", "changing", "old_declaration_used"}
		nodetest.DeclareFilledQueue(t, ch, "q", oldArgs, 3, 0)

		expectChange(t, n, "q", change+" --dry-run", "x-max-length: 50 -> (not set)", "x-message-ttl: (not set) -> 60000", "keep the TTL", "Nothing was changed.")
		n.ExpectCtl("q\tfalse\t\n", "list_queues", columns...)

		expectChange(t, n, "q", change, "Removing 0 messages.", "change_queue --finish q\n")
		expectChange(t, n, "q", change, "already has this declaration", "change_queue --finish q\n")
		nodetest.MustSucceed(t, tryDeclare(n, "q", true, newArgs))
		n.ExpectCtl("q\ttrue\tnever\n", "list_queues", columns...)
		expectChange(t, n, "q", "--finish --dry-run", `arguments {"x-max-length":50}`, "Not used since the change")

		nodetest.PassTime(t, time.Minute)
		usedAt := time.Now().UTC().Format("2006-01-02T15:04:")
		nodetest.MustSucceed(t, tryDeclare(n, "q", true, oldArgs))
		n.ExpectCtl("q\ttrue\t"+usedAt, "list_queues", columns...)

		nodetest.PassTime(t, time.Minute)
		expectChange(t, n, "q", "--finish", "Last used at "+usedAt, "1m0s ago", "now refuses")
		expectChange(t, n, "q", "--finish", "nothing to finish")
		if err := tryDeclare(n, "q", true, oldArgs); !strings.Contains(fmt.Sprint(err), "inequivalent arg 'x-message-ttl'") {
			t.Errorf("the old declaration after --finish: %v", err)
		}
	})
}

func TestListQueuesHintsAtAnUnfinishedChange(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "q")
		expectChange(t, n, "q", "--set x-max-length=5")

		for column, hints := range map[string]bool{"messages": true, "changing": false, "old_declaration_used": false} {
			var reply api.Reply
			n.API("guest").Decode(t, 200, "POST", api.ControlPath, api.Request{Verb: "list_queues", VHost: "/", Args: []string{column}}, &reply)
			if strings.Contains(reply.Warning, "1 queue with an unfinished change") != hints {
				t.Errorf("with the column %s, the warning is %q", column, reply.Warning)
			}
		}
	})
}

func TestChangeQueueTypesItsValuesByTheTable(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "q")
		expectChange(t, n, "q", "--set x-dead-letter-exchange= --set x-dead-letter-routing-key=123 --set x-single-active-consumer=true --set x-max-length=7 "+
			`--set team-size=5 --set team-name=a=b,c --set team-code="5"`,
			"team-size: (not set) -> 5\n", `team-name: (not set) -> "a=b,c"`, `team-code: (not set) -> "5"`)

		args := amqp091.Table{"x-dead-letter-exchange": "", "x-dead-letter-routing-key": "123", "x-single-active-consumer": true, "x-max-length": 7}
		nodetest.MustSucceed(t, tryDeclare(n, "q", true, args))
	})
}

func TestChangeQueueRefusesWithTheReason(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "q")
		for words, want := range map[string]string{
			"--dry-run":                                 "give at least one of",
			"--set x-max-length":                        "needs an argument and a value",
			"--set x-message-ttl=soon":                  "must be an integer of milliseconds, or a duration",
			"--set x-single-active-consumer=maybe":      "must be true or false",
			"--set x-max-length=-1":                     "x-max-length must be an integer of at least 0",
			"--set message-ttl=5":                       "Did you mean 'x-message-ttl'?",
			"--set x-max-length=1 --unset x-max-length": "more than once",
			"--set x-queue-type=stream":                 "x-queue-type is fixed",
			"--set x-queue-type=quorum":                 "needs no change",
			"--set durable=true":                        "use --durable",
			"--finish --all":                            "takes no queue",
			"--set x-max-length=1 --finish":             "a step of its own",
		} {
			if out, err := n.RunCtl("change_queue", changeOptions(words), "q"); !strings.Contains(fmt.Sprint(err), want) {
				t.Errorf("%s: got %q, %v; want an error with %q", words, out, err, want)
			}
		}

		if q := n.Broker.View().Queue("/", "q"); len(q.Args) > 0 {
			t.Errorf("the queue has the arguments %v", q.Args)
		}
	})
}

// The dry run must predict how many messages leave, and the trash must have exactly those that it is said to get.
func TestChangeQueueSaysWhereMessagesGo(t *testing.T) {
	const toTopic = " --set x-dead-letter-exchange=amq.topic --set x-dead-letter-routing-key="
	const toDead = " --set x-dead-letter-exchange= --set x-dead-letter-routing-key=dead"
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "dead")
		nodetest.MustSucceed(t, ch.QueueBind("dead", "bound.*", "amq.topic", false, nil))
		for _, c := range []struct {
			queue, words, want string
			isTransient        bool
			left, trashed      int
		}{
			{queue: "dropped", want: "7 messages, to the trash.", left: 3, trashed: 7},
			{queue: "permanent", words: " --permanent", want: "7 messages, permanently.", left: 3},
			{queue: "letters", words: toDead, want: "7 messages, to the dead-letter exchange.", left: 3},
			{queue: "misspelt", words: " --set x-dead-letter-exchange=missing", want: "7 messages, to the trash.", left: 3, trashed: 7},
			{queue: "matched", words: toTopic + "bound.a", want: "7 messages, to the dead-letter exchange.", left: 3},
			{queue: "unmatched", words: toTopic + "typo", want: "7 messages, to the trash.", left: 3, trashed: 7},
			{queue: "cycle", words: " --set x-dead-letter-exchange= --set x-dead-letter-routing-key=cycle", want: "7 messages, to the trash.", left: 3, trashed: 7},
			{queue: "keyless", words: " --set x-dead-letter-exchange=", want: "7 messages, to the dead-letter exchange.", left: 3, trashed: 7},
			{queue: "refusing", words: " --set x-overflow=reject-publish", want: "0 messages.", left: 10},
			{queue: "transient", isTransient: true, want: "7 messages, permanently.", left: 3},
			{queue: "promoted", isTransient: true, words: " --durable", want: "7 messages, to the trash.", left: 3, trashed: 7},
		} {
			if c.isTransient {
				declareFilledTransient(t, ch, c.queue, 10)
			} else {
				nodetest.DeclareFilledQueue(t, ch, c.queue, nil, 10, 0)
			}

			words := "--set x-max-length=3" + c.words
			expectChange(t, n, c.queue, words+" --dry-run", "Would remove "+c.want)
			expectReady(t, n, c.queue, 10)
			out := expectChange(t, n, c.queue, words, "Removing "+c.want)
			expectReady(t, n, c.queue, c.left)

			trashed := 0
			for _, row := range nodetest.ListRows(t, n, "list_trash") {
				if row["name"] == c.queue && row["what"] == "queue_change" && strings.Contains(out, fmt.Sprint("undo ", row["id"])) {
					fmt.Sscan(fmt.Sprint(row["messages"]), &trashed)
				}
			}
			if trashed != c.trashed {
				t.Errorf("%s: the trash has %d messages, want %d:\n%s", c.queue, trashed, c.trashed, out)
			}
		}
		expectReady(t, n, "dead", 14)
	})
}

func TestPrintedUndoBringsBackWhatAChangeDropped(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "long", nil, 10, 0)
		nodetest.DeclareFilledQueue(t, ch, "failing", amqp091.Table{"x-queue-type": "quorum"}, 10, 0)
		d, _, err := ch.Get("failing", false)
		nodetest.MustSucceed(t, err)
		nodetest.MustSucceed(t, d.Reject(true))
		nodetest.PassTime(t, time.Second)

		for queue, limit := range map[string]string{"long": "x-max-length=9", "failing": "x-delivery-limit=0"} {
			out := expectChange(t, n, queue, "--set "+limit, "Removing 1 message, to the trash.")
			expectReady(t, n, queue, 9)

			key, _, _ := strings.Cut(limit, "=")
			expectChange(t, n, queue, "--unset "+key)
			n.ExpectCtl("Brought back 1 message.", "undo", strings.TrimPrefix(regexp.MustCompile(`undo \w+`).FindString(out), "undo "))
			expectReady(t, n, queue, 10)
		}
	})
}

func TestChangeQueueNotesHiddenEffects(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "q", amqp091.Table{"x-keep-acknowledged": "2h", "x-max-length": 20}, 2, 0)
		n.ExpectCtl("", "set_policy", "short", "^q$", `{"max-length":50}`)
		n.ExpectCtl("", "set_operator_policy", "cap", "^q$", `{"max-length-bytes":5000}`)
		nodetest.MustSucceed(t, ch.QueueBind("q", "own", "amq.topic", false, nil))
		nodetest.MustSucceed(t, ch.QueueBind("q", "", "amq.headers", false, amqp091.Table{"a": "b"}))

		for words, want := range map[string]string{
			"--set x-max-length=40":                   "",
			"--set x-keep-acknowledged=3h":            "",
			"--set x-max-length=60":                   "The policy 'short' sets max-length to 50",
			"--unset x-max-length":                    "The policy 'short' sets max-length to 50",
			"--set x-max-length-bytes=9000":           "The operator policy 'cap' sets max-length-bytes to 5000",
			"--set x-dead-letter-exchange=missing":    "The dead-letter exchange 'missing' does not exist",
			"--set x-dead-letter-exchange=amq.direct": "The dead-letter exchange 'amq.direct' has no bindings",
			"--set x-dead-letter-exchange=":           "Without x-dead-letter-routing-key",
			"--unset x-keep-acknowledged":             "Without x-keep-acknowledged, the queue erases",
			"--set x-keep-acknowledged=1h":            "The queue erases the acknowledged messages that it has kept for more than 1h",
			"--set x-expires=60000":                   "The queue is deleted once it has been unused for 1m0s. It has no consumers, and 2 messages.",
			"--set x-ttl=5":                           "Warren does not know the argument 'x-ttl', so it has no effect.",
			"--set x-queue-mode=lazy":                 "Warren accepts x-queue-mode for compatibility",
			"--set x-single-active-consumer=true":     "Deliveries to the active consumer wait until",
			"--set x-single-active-consumer=false":    "",

			"--set x-dead-letter-exchange=amq.topic --set x-dead-letter-routing-key=typo":  "The dead-letter exchange 'amq.topic' routes the key 'typo' to no queue",
			"--set x-dead-letter-exchange=amq.topic --set x-dead-letter-routing-key=own":   "The dead-letter routing key 'own' leads only back to this queue",
			"--set x-dead-letter-exchange=amq.headers --set x-dead-letter-routing-key=any": "",
			"--set x-dead-letter-exchange= --set x-dead-letter-routing-key=none":           "The dead-letter queue 'none' does not exist",
		} {
			out := expectChange(t, n, "q", words+" --dry-run")
			if _, note, hasNote := strings.Cut(out, "Note: "); hasNote != (want != "") || !strings.HasPrefix(note, want) {
				t.Errorf("%s: want the note %q:\n%s", words, want, out)
			}
		}
	})
}

func TestChangeQueueSaysThatTheTrashIsOff(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.DeclareFilledQueue(t, ch, "q", nil, 2, 0)
		n.ExpectCtl("", "set_trash_retention", "0")
		expectChange(t, n, "q", "--set x-max-length=1 --dry-run", "1 message, permanently.", "Note: The trash is off")
	})
}

func TestFinishAllEndsTheChangesThatTheUserMayEnd(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		expectFinish := func(words string, wanted ...string) {
			t.Helper()
			out, err := n.RunCtl("change_queue", changeOptions(words))
			expectTexts(t, fmt.Sprint(out, err), wanted...)
		}
		nodetest.Declare(t, ch, "unchanged")
		for _, queue := range []string{"a", "b", "own"} {
			nodetest.Declare(t, ch, queue)
			expectChange(t, n, queue, "--set x-max-length=5")
		}
		nodetest.MustSucceed(t, tryDeclare(n, "b", true, nil))

		expectFinish("--finish", "name a queue")
		expectFinish("--all", "--all needs --finish")
		expectFinish("--finish --all --dry-run", "'a': Not used since", "'b': Last used at", "Would finish 3 queues.")

		n.ExpectCtl("", "add_user", "app", "app")
		n.ExpectCtl("", "set_user_tags", "app", "management")
		n.ExpectCtl("", "set_permissions", "app", "^own$", ".*", ".*")
		r := n.API("app").Do(t, http.MethodPost, api.ControlPath, api.Request{Verb: "change_queue", VHost: "/", Options: changeOptions("--finish --all")})
		expectTexts(t, string(r.Body), "refused", "1 of 3 queues")
		n.ExpectCtl("own\tfalse", "list_queues", "name", "changing")

		expectFinish("--finish --all", "Finished 2 queues.")
		expectFinish("--finish --all", "nothing to finish")
		if tryDeclare(n, "b", true, nil) == nil {
			t.Error("the old declaration is still accepted")
		}
	})
}

func TestTimelineHasTheValuesOfAChangeButNoDryRun(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		declareFilledTransient(t, ch, "q", 1)
		expectChange(t, n, "q", "--set x-max-length=9 --dry-run")
		n.API("guest").Must(t, http.MethodPost, "/api/warren/queues/%2F/q/change", `{"durable":true,"dry_run":true}`)
		expectChange(t, n, "q", "--set x-max-length=5 --durable")
		expectChange(t, n, "q", "--finish --dry-run")
		expectChange(t, n, "q", "--finish")
		nodetest.PassTime(t, 3*time.Second)

		expectCounts(t, n, map[string]int{
			"changed queue q. [durable: false -> true, x-max-length: not set -> 5]": 1,
			"finished the change of queue q.":                                       1,
			"ran the command":                                                       0,
			"sent the request":                                                      0,
		}, "timeline", nil)
		n.ExpectCtl("x-max-length: not set -> 5", "list_changes")
	})
}

func TestChangeQueueOverHTTP(t *testing.T) {
	const path = "/api/warren/queues/%2F/q/"
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		server := n.API("guest")
		nodetest.DeclareFilledQueue(t, ch, "q", amqp091.Table{"x-message-ttl": 900000}, 10, 0)

		r := server.Do(t, http.MethodPost, path+"change", `{"set":{"x-max-length":"3"},"unset":["x-message-ttl"]}`)
		expectTexts(t, string(r.Body), `"changes":[{"name":"x-max-length","old":null,"new":3},{"name":"x-message-ttl","old":900000,"new":null}]`,
			`"removed":7,"removed_to":"trash","trash":"`+r.Header.Get(api.TrashHeader)+`"`)
		expectTexts(t, string(server.Must(t, http.MethodGet, "/api/queues?only=changing", nil)), `"arguments":{"x-max-length":"3"}`,
			`"former_declarations":[{"arguments":{"x-message-ttl":900000},"durable":true,"last_used_at":null,"replaced_at":`)

		// A PUT is a declaration: it accepts both, refuses any other, and changes nothing.
		for args, want := range map[string]int{`{"x-message-ttl":900000}`: 204, `{"x-max-length":3}`: 204, `{"x-max-length":4}`: 400} {
			if r := server.Do(t, http.MethodPut, "/api/queues/%2F/q", `{"durable":true,"arguments":`+args+`}`); r.StatusCode != want {
				t.Errorf("PUT with %s = %d %s, want %d", args, r.StatusCode, r.Body, want)
			}
		}

		for _, c := range [][2]string{
			{"change", `{}`}, {"change", `{"set":[1]}`}, {"change", `{"set":{"x-max-length":null}}`}, {"change", `{"set":{"x-max-length":1},"dryrun":true}`},
			{"change?permanent=maybe", `{"set":{"x-max-length":1}}`}, {"finish-change", `{"dry_run":true}`},
			{"change?dry_run", `{"set":{"x-max-length":1}}`}, {"change?dry-run=true", `{"set":{"x-max-length":1}}`}, {"finish-change?dry_run=true", `{}`},
		} {
			if r := server.Do(t, http.MethodPost, path+c[0], c[1]); r.StatusCode != http.StatusBadRequest {
				t.Errorf("%s with %s = %d %s, want 400", c[0], c[1], r.StatusCode, r.Body)
			}
		}
		expectTexts(t, string(server.Must(t, http.MethodPost, path+"change?dry_run=true", `{"set":{"x-max-length":1}}`)), `"removed":2`)
		expectReady(t, n, "q", 3)

		server.Must(t, http.MethodPost, path+"finish-change", nil)
		if body := server.Must(t, http.MethodGet, "/api/queues/%2F/q", nil); strings.Contains(string(body), "former_declarations") {
			t.Errorf("after the finish, the queue is %s", body)
		}
	})
}

func TestChangeNeedsThePermissionsOfTheDeclaration(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "q")
		n.ExpectCtl("", "add_user", "app", "app")
		n.ExpectCtl("", "set_user_tags", "app", "management")

		for _, c := range []struct {
			configure, write, read string
			mayChange              bool
		}{
			{"^$", ".*", ".*", false}, {"^q$", "^$", ".*", false}, {"^q$", ".*", "^$", false}, {"^q$", "^dead$", "^q$", true},
		} {
			n.ExpectCtl("", "set_permissions", "app", c.configure, c.write, c.read)
			asCommand := func(words string) api.Request {
				return api.Request{Verb: "change_queue", VHost: "/", Args: []string{"q"}, Options: changeOptions(words)}
			}
			for _, request := range []struct {
				path    string
				body    any
				allowed bool
			}{
				{"/api/warren/queues/%2F/q/change", `{"set":{"x-dead-letter-exchange":"dead"},"dry_run":true}`, c.mayChange},
				{"/api/warren/queues/%2F/q/change", `{"set":{"x-dead-letter-exchange":"dead"}}`, c.mayChange},
				{api.ControlPath, asCommand("--set x-dead-letter-exchange=dead"), c.mayChange},
				{"/api/warren/queues/%2F/q/finish-change", nil, c.configure == "^q$"},
				{api.ControlPath, asCommand("--finish"), c.configure == "^q$"},
			} {
				r := n.API("app").Do(t, http.MethodPost, request.path, request.body)
				if isRefused := strings.Contains(string(r.Body), "refused"); isRefused == request.allowed || (r.StatusCode < 300) != request.allowed {
					t.Errorf("%+v: %s %v = %d %s", c, request.path, request.body, r.StatusCode, r.Body)
				}
			}
		}
	})
}

func TestChangeHidesOtherQueuesFromARestrictedUser(t *testing.T) {
	withSingleNode(t, func(t *testing.T, n *nodetest.Node, ch *amqp091.Channel) {
		nodetest.Declare(t, ch, "q")
		n.ExpectCtl("", "add_user", "app", "app")
		n.ExpectCtl("", "set_user_tags", "app", "restricted-management")
		n.ExpectCtl("", "set_permissions", "app", "^q", `^(q|amq\.default)`, "^q")

		for destination, isNoted := range map[string]bool{"q.dead": true, "foreign": false} {
			body := `{"set":{"x-dead-letter-exchange":"","x-dead-letter-routing-key":"` + destination + `"},"dry_run":true}`
			var result api.QueueChange
			n.API("app").Decode(t, 200, http.MethodPost, "/api/warren/queues/%2F/q/change", body, &result)
			if (len(result.Notes) > 0) != isNoted {
				t.Errorf("the notes about %s are %q", destination, result.Notes)
			}
		}
	})
}

// slowChanger takes as long as the move of a large queue.
type slowChanger struct{ command.QueueChanger }

func (s slowChanger) ChangeQueue(ctx context.Context, caller api.Caller, vhost string, change mq.QueueChange) error {
	select {
	case <-time.After(3 * time.Minute):
		return s.QueueChanger.ChangeQueue(ctx, caller, vhost, change)
	case <-ctx.Done():
		return ctx.Err()
	}
}

func TestLongMoveOutlastsTheRequestTimeouts(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		n := nodetest.StartWith(t, nodetest.SingleNodeConfig(t, "one"), func(p *node.Parts) {
			p.Source.API.QueueChanger = slowChanger{p.Source.API.QueueChanger}
			p.Source.Commands.QueueChanger = p.Source.API.QueueChanger
		}).AwaitReady()

		for _, c := range []struct {
			queue, path string
			body        any
		}{
			{"a", "/api/warren/queues/%2F/a/change", `{"durable":true}`},
			{"b", "/api/definitions?update=true", `{"queues":[{"name":"b","durable":true}]}`},
			{"c", api.ControlPath, api.Request{Verb: "change_queue", VHost: "/", Args: []string{"c"}, Options: changeOptions("--durable"), Seconds: 3600}},
		} {
			declareFilledTransient(t, n.Channel(), c.queue, 1)
			n.API("guest").Must(t, http.MethodPost, c.path, c.body)
			n.ExpectCtl(c.queue+"\ttrue", "list_queues", "name", "durable")
		}
	})
}
