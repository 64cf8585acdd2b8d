package undo

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/management/api"
	ctl "warren/management/client"
	"warren/management/command"
	"warren/node/nodetest"
	"warren/test/harness/client"
)

// site is a node with a trash, and a channel to its default vhost.
type site struct {
	*nodetest.Node
	ch *amqp091.Channel
}

func siteOf(n *nodetest.Node) *site {
	nodetest.Await(n.T, "a new cluster to have the trash", func() bool { return n.Broker.View().TrashRetentionMs() > 0 })
	return &site{n, n.Channel()}
}

// withSite runs a test in simulated time, on a new node.
func withSite(t *testing.T, test func(t *testing.T, s *site)) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		cfg := nodetest.SingleNodeConfig(t, "one")
		cfg.MQTT.Listen = "127.0.0.1:0"
		test(t, siteOf(nodetest.Start(t, cfg).AwaitReady()))
	})
}

// outcome is the result of a command.
type outcome struct {
	out, notices string
	err          error
}

func (o outcome) String() string { return fmt.Sprintf("%s%s%v", o.out, o.notices, o.err) }

// run runs a command line whose options have the form --name or --name=value. A user's password is the name. Without a
// user, the command has the node's secret.
func (s *site) run(ctx context.Context, user, line string) (o outcome) {
	var out bytes.Buffer
	words := strings.Fields(line)
	l := command.Line{
		Program: "warren ctl", Command: command.Find(words[0]), Options: map[string]string{"vhost": "/"}, Explicit: map[string]bool{},
		Nodes: ctl.Nodes{DataDir: s.Config.DataDir, Dialer: s.Node, User: user, Password: user}, Out: &out,
		Warn: func(text string) { o.notices += text + "\n" }, WarnsOnTerminal: true,
	}

	for _, word := range words[1:] {
		option, isOption := strings.CutPrefix(word, "--")
		name, value, hasValue := strings.Cut(option, "=")
		switch {
		case !isOption:
			l.Args = append(l.Args, word)
		case hasValue:
			l.Options[name], l.Explicit[name] = value, true
		default:
			l.Options[name], l.Explicit[name] = "true", true
		}
	}

	o.err = l.Run(ctx)
	o.out = out.String()
	return o
}

func (s *site) ctlAs(user, line string) outcome {
	s.T.Helper()
	o := s.run(s.T.Context(), user, line)
	if o.err != nil {
		s.T.Fatalf("%s: %v", line, o)
	}
	return o
}

func (s *site) ctl(line string) outcome {
	s.T.Helper()
	return s.ctlAs("", line)
}

// wantOutput runs a command that must succeed, and print each of the texts.
func (s *site) wantOutput(line string, texts ...string) {
	s.T.Helper()
	o := s.ctl(line)
	for _, text := range texts {
		if !strings.Contains(o.out+o.notices, text) {
			s.T.Errorf("%s printed %q, want %q", line, o, text)
		}
	}
}

// wantRefusal runs a command that must fail with a reason.
func (s *site) wantRefusal(user, line, reason string) outcome {
	s.T.Helper()
	o := s.run(s.T.Context(), user, line)
	if o.err == nil || !strings.Contains(o.err.Error(), reason) {
		s.T.Errorf("%s as %q: got %v, want a refusal with %q", line, user, o, reason)
	}
	return o
}

// remove runs a command, and returns the entry that its hint names.
func (s *site) remove(line string) (id string) {
	s.T.Helper()
	o := s.ctl(line)
	match := regexp.MustCompile(`ndo with: warren ctl undo (\w{12})\n`).FindStringSubmatch(o.notices)
	if match == nil {
		s.T.Fatalf("%s gave no hint: %v", line, o)
	}
	return match[1]
}

// row is an entry in the output of list_trash.
type row struct {
	ID, What, VHost, Name, Who string
	Messages, Bytes            int
	Undoing                    bool
}

func (s *site) trashOf(user string) (rows []row) {
	s.T.Helper()
	if err := json.Unmarshal([]byte(s.ctlAs(user, "list_trash --formatter=json").out), &rows); err != nil {
		s.T.Fatal(err)
	}
	return rows
}

// awaitEntry waits for the only entry of the trash to have some messages.
func (s *site) awaitEntry(messages int) (only row) {
	s.T.Helper()
	nodetest.Await(s.T, fmt.Sprintf("one entry with %d messages", messages), func() bool {
		rows := s.trashOf("")
		if len(rows) == 1 {
			only = rows[0]
		}
		return len(rows) == 1 && only.Messages == messages
	})
	return only
}

func (s *site) wantEntries(user string, ids ...string) {
	s.T.Helper()
	var got []string
	for _, r := range s.trashOf(user) {
		got = append(got, r.ID)
	}

	if !slices.Equal(slices.Sorted(slices.Values(got)), slices.Sorted(slices.Values(ids))) {
		s.T.Errorf("the trash of %q has %v, want %v", user, got, ids)
	}
}

// fill declares a queue with the messages 1 to n.
func (s *site) fill(queue string, n int, args amqp091.Table) {
	s.T.Helper()
	nodetest.DeclareFilledQueue(s.T, s.ch, queue, args, n, 0)
}

// numbers returns the bodies from first to last.
func numbers(first, last int) (bodies []string) {
	for i := first; i <= last; i++ {
		bodies = append(bodies, strconv.Itoa(i))
	}
	return bodies
}

// take acknowledges all messages of a queue, and returns them.
func (s *site) take(queue string) (all []amqp091.Delivery) {
	s.T.Helper()
	for {
		d, ok, err := s.ch.Get(queue, true)
		nodetest.MustSucceed(s.T, err)
		if !ok {
			return all
		}
		all = append(all, d)
	}
}

func (s *site) wantBodies(queue string, want ...[]string) {
	s.T.Helper()
	var got []string
	for _, d := range s.take(queue) {
		got = append(got, string(d.Body))
	}

	if !slices.Equal(got, slices.Concat(want...)) {
		s.T.Errorf("%s has %v, want %v", queue, got, want)
	}
}

// in returns the site with a channel of guest to another vhost.
func (s *site) in(vhost string) *site {
	s.T.Helper()
	conn, err := s.ConnectAs("guest:guest", vhost)
	nodetest.MustSucceed(s.T, err)
	s.T.Cleanup(func() { conn.Close() })

	ch := client.Open(s.T, conn)
	nodetest.MustSucceed(s.T, ch.Confirm(false))
	return &site{s.Node, ch}
}

func (s *site) addVHost(name string) *site {
	s.T.Helper()
	s.ctl("add_vhost " + name)
	s.ctl("set_permissions --vhost=" + name + " guest .* .* .*")
	return s.in(name)
}

// addUser adds a user with a tag, and with the configure, write and read patterns in the default vhost.
func (s *site) addUser(name, tag, patterns string) {
	s.T.Helper()
	s.ctl("add_user " + name + " " + name)
	s.ctl("set_user_tags " + name + " " + tag)
	s.ctl("set_permissions " + name + " " + patterns)
}

// request sends an HTTP request that must get a status, and returns the response's body and its entries of the trash.
func (s *site) request(user string, status int, method, path, body string) (response, entries string) {
	s.T.Helper()
	got := s.API(user).Do(s.T, method, path, body)
	if got.StatusCode != status {
		s.T.Fatalf("%s %s as %s: status %d, want %d: %s", method, path, user, got.StatusCode, status, got.Body)
	}
	return string(got.Body), got.Header.Get(api.TrashHeader)
}
