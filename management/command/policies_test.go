package command_test

import (
	"encoding/json"
	"fmt"
	"slices"
	"testing"

	"warren/fsm/meta"
	"warren/management/managementtest"
	"warren/mq"
)

func TestSetAndListPolicies(t *testing.T) {
	n := &managementtest.Node{}
	n.Bootstrap()
	n.Do(t, "set_policy", "a", "^q", `{"max-length":10,"dead-letter-exchange":"x"}`, "--priority=3", "--apply-to=queues")
	n.Do(t, "set_policy", "b", "^q", `{"max-length":5}`)
	n.Do(t, "set_operator_policy", "o", "^q", `{"max-length":4}`)
	if d := n.View().Policy("/", "a").Definition; fmt.Sprint(d) != "[{dead-letter-exchange x} {max-length 10}]" || d[1].Value != int64(10) {
		t.Errorf("definition = %#v, want dead-letter-exchange x and an int64 max-length of 10", d)
	}
	got, _ := json.Marshal(n.Do(t, "list_policies").Rows)
	const want = `[{"apply-to":"all","definition":"{\"max-length\":5}","name":"b","pattern":"^q","priority":0,"vhost":"/"},` +
		`{"apply-to":"queues","definition":"{\"dead-letter-exchange\":\"x\",\"max-length\":10}","name":"a","pattern":"^q","priority":3,"vhost":"/"}]`
	if string(got) != want {
		t.Errorf("got  %s\nwant %s", got, want)
	}
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "q", Durable: true, Group: 1, Args: mq.Table{{Key: "x-max-length", Value: int32(8)}}})
	n.Apply(meta.QueueDeclare{VHost: "/", Name: "lost", Durable: true, Group: 1})
	rows := n.Do(t, "list_queues", "name", "messages", "message_bytes", "message_bytes_persistent", "messages_persistent").Rows
	leaderlessRow, row := rows[0], rows[1]
	for column, want := range map[string]any{
		"name": "q", "messages": 7.0, "messages_persistent": 7.0, "message_bytes": 700.0, "message_bytes_persistent": 700.0, "messages_ready": 5.0, "messages_unacknowledged": 2.0, "consumers": 1.0, "leader": "node1",
		"state": "running", "type": "classic", "policy": "a", "operator_policy": "o",
		"effective_policy_definition": `{"dead-letter-exchange":"x","max-length":4}`,
	} {
		if row[column] != want {
			t.Errorf("%s is %v, want %v", column, row[column], want)
		}
	}
	if a := fmt.Sprint(row["arguments"]); a != "[[x-max-length signedint 8]]" {
		t.Errorf("arguments = %s, want x-max-length as signedint 8", a)
	}
	if _, hasCount := leaderlessRow["messages"]; hasCount || leaderlessRow["state"] != "down" {
		t.Errorf("queue without a leader = %v, want state down and no counts", leaderlessRow)
	}
	n.Do(t, "clear_operator_policy", "o")
	n.Do(t, "delete_queue", "q", "--if-empty=true")
	n.Do(t, "purge_queue", "q")
	if want := []string{"warren-ctl deletes qtrue", "purge q"}; !slices.Equal(n.Calls, want) {
		t.Errorf("calls = %q, want %q", n.Calls, want)
	}
}

func TestPolicyNumberWithDecimalPoint(t *testing.T) {
	n := &managementtest.Node{}
	n.Bootstrap()
	for _, set := range []string{"set_policy", "set_operator_policy"} {
		n.Do(t, set, "p", "^q", `{"max-length":10.0,"message-ttl":6e4}`)
	}

	for _, list := range []string{"list_policies", "list_operator_policies"} {
		const want = `{"max-length":10,"message-ttl":60000}`
		if got := n.Do(t, list).Rows[0]["definition"]; got != want {
			t.Errorf("%s shows %v, want %s", list, got, want)
		}
	}
}
