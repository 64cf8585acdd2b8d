package protocols

import (
	"errors"
	"maps"
	"net/http"
	"os"
	"regexp"
	"slices"
	"strings"
	"testing"

	amqp091 "github.com/rabbitmq/amqp091-go"

	"warren/amqp/wire"
	"warren/fsm/meta"
	"warren/node/nodetest"
)

// permissionRow is a row of the permissions table in docs/reference/permissions.md.
type permissionRow struct {
	methods     []string
	variant     string
	objects     [3]string // the objects on which configure, write and read permission are needed; "" for none
	anySuffices bool      // any one of the three permissions is sufficient
}

func readPermissionRows(t *testing.T) (rows []permissionRow) {
	t.Helper()
	b, err := os.ReadFile("../../../docs/reference/permissions.md")
	if err != nil {
		t.Fatal(err)
	}
	_, text, _ := strings.Cut(string(b), "| AMQP method | configure | write | read |\n|---|---|---|---|\n")
	text, _, _ = strings.Cut(text, "\n\n")
	method := regexp.MustCompile("`([a-z]+\\.[a-z-]+)`,? ?")
	for row := range strings.Lines(text) {
		cells := strings.Split(row, "|")
		n := permissionRow{variant: strings.TrimSpace(method.ReplaceAllString(cells[1], ""))}
		for _, m := range method.FindAllStringSubmatch(cells[1], -1) {
			n.methods = append(n.methods, m[1])
		}
		for i := range n.objects {
			word := strings.TrimSpace(cells[2+i])
			n.anySuffices = n.anySuffices || strings.HasPrefix(word, "(")
			n.objects[i] = strings.Trim(word, "()")
		}
		rows = append(rows, n)
	}
	return rows
}

// grants returns the minimal sufficient permissions, and some insufficient ones.
func (n *permissionRow) grants() (sufficient, insufficient [][3]string) {
	none := [3]string{}
	if n.anySuffices {
		for i := range n.objects {
			grant := none
			grant[i] = n.objects[i]
			sufficient = append(sufficient, grant)
		}
		return sufficient, [][3]string{none}
	}
	for i := range n.objects {
		if n.objects[i] != "" {
			grant := n.objects
			grant[i] = ""
			insufficient = append(insufficient, grant)
		}
	}
	return [][3]string{n.objects}, insufficient
}

// amqpMethods returns a function for each method that needs a permission, by name and variant. Objects have
// the names used in the table.
func amqpMethods() map[string]func(*amqp091.Channel) error {
	queue := func(args amqp091.Table) func(*amqp091.Channel) error {
		return func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclare("queue", false, false, false, false, args)
			return err
		}
	}
	exchange := func(args amqp091.Table) func(*amqp091.Channel) error {
		return func(ch *amqp091.Channel) error {
			return ch.ExchangeDeclare("exchange", "direct", false, false, false, false, args)
		}
	}
	return map[string]func(*amqp091.Channel) error{
		"queue.declare": queue(nil),
		"queue.declare with `x-dead-letter-exchange`": queue(amqp091.Table{"x-dead-letter-exchange": "other exchange"}),
		"queue.declare passive": func(ch *amqp091.Channel) error {
			_, err := ch.QueueDeclarePassive("queue", false, false, false, false, nil)
			return err
		},
		"queue.delete":     func(ch *amqp091.Channel) error { _, err := ch.QueueDelete("queue", false, false, false); return err },
		"queue.purge":      func(ch *amqp091.Channel) error { _, err := ch.QueuePurge("queue", false); return err },
		"queue.bind":       func(ch *amqp091.Channel) error { return ch.QueueBind("queue", "k", "exchange", false, nil) },
		"queue.unbind":     func(ch *amqp091.Channel) error { return ch.QueueUnbind("queue", "k", "exchange", nil) },
		"exchange.declare": exchange(nil),
		"exchange.declare with `alternate-exchange`": exchange(amqp091.Table{"alternate-exchange": "other exchange"}),
		"exchange.declare passive": func(ch *amqp091.Channel) error {
			return ch.ExchangeDeclarePassive("exchange", "direct", false, false, false, false, nil)
		},
		"exchange.delete": func(ch *amqp091.Channel) error { return ch.ExchangeDelete("exchange", false, false) },
		"exchange.bind (from exchange to other exchange)": func(ch *amqp091.Channel) error { return ch.ExchangeBind("other exchange", "k", "exchange", false, nil) },
		"exchange.unbind (from exchange to other exchange)": func(ch *amqp091.Channel) error {
			return ch.ExchangeUnbind("other exchange", "k", "exchange", false, nil)
		},
		"basic.publish": func(ch *amqp091.Channel) error {
			return errors.Join(ch.Publish("exchange", "k", false, false, amqp091.Publishing{}), ch.Qos(1, 0, false)) // Qos waits until the publish has been processed
		},
		"basic.get": func(ch *amqp091.Channel) error { _, _, err := ch.Get("queue", true); return err },
		"basic.consume": func(ch *amqp091.Channel) error {
			_, err := ch.Consume("queue", "", true, false, false, false, nil)
			return err
		},
	}
}

// permissionFixture runs methods as the user app, whose permissions change.
type permissionFixture struct {
	n     *nodetest.Node
	app   *amqp091.Connection
	admin *amqp091.Channel // of a user with all permissions
}

func (b *permissionFixture) must(_ any, err error) {
	b.n.T.Helper()
	if err != nil {
		b.n.T.Fatal(err)
	}
}

func startPermissionFixture(t *testing.T) *permissionFixture {
	b := &permissionFixture{n: nodetest.Start(t, nodetest.SingleNodeConfig(t, "one")).AwaitReady()}
	b.must(b.n.Metadata.Administer(t.Context(), meta.UserPut{Name: "app", PasswordHash: b.n.Metadata.Passwords().Hash("app").Hash}))
	b.must(b.n.Metadata.Administer(t.Context(), meta.PermissionSet{User: "app", VHost: "/"}))
	var err error
	b.app, err = b.n.TryDial("app:app")
	b.must(nil, err)
	t.Cleanup(func() { b.app.Close() })
	b.admin, err = b.n.Dial("root").Channel()
	b.must(nil, err)
	b.must(nil, b.admin.ExchangeDeclare("other exchange", "direct", false, false, false, false, nil))
	return b
}

func (b *permissionFixture) deleteObjects() {
	_, err := b.admin.QueueDelete("queue", false, false, false)
	b.must(nil, errors.Join(err, b.admin.ExchangeDelete("exchange", false, false)))
}

// runMethod runs a method with permissions for the named objects, and returns the error code, or 0. If
// declaresObject is set, the method itself declares the queue or exchange, with its own arguments.
func (b *permissionFixture) runMethod(method func(*amqp091.Channel) error, declaresObject bool, objects [3]string) (code int) {
	b.n.T.Helper()
	if declaresObject {
		b.deleteObjects()
		defer b.deleteObjects()
	} else {
		_, err := b.admin.QueueDeclare("queue", false, false, false, false, nil)
		b.must(nil, errors.Join(err, b.admin.ExchangeDeclare("exchange", "direct", false, false, false, false, nil)))
	}
	for i := range objects {
		if objects[i] != "" {
			objects[i] = "^" + objects[i] + "$"
		}
	}
	b.must(b.n.Metadata.Administer(b.n.T.Context(), meta.PermissionSet{User: "app", VHost: "/", Configure: objects[0], Write: objects[1], Read: objects[2]}))
	ch, err := b.app.Channel()
	b.must(nil, err)
	closed := ch.NotifyClose(make(chan *amqp091.Error, 1))
	if method(ch) != nil {
		return (<-closed).Code
	}
	b.must(nil, ch.Close())
	return 0
}

// Each method succeeds with the permissions in the table, and fails with fewer.
func TestMethodPermissionsMatchDocs(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b, untested := startPermissionFixture(t), amqpMethods()
		for _, row := range readPermissionRows(t) {
			sufficient, insufficient := row.grants()
			for _, m := range row.methods {
				key := strings.TrimSpace(m + " " + row.variant)
				method := untested[key]
				delete(untested, key)
				if method == nil {
					if row.objects != [3]string{} {
						t.Errorf("the test has no case for %s", key)
					}
					continue
				}
				declaresObject := strings.HasPrefix(row.variant, "with ")
				for _, objects := range sufficient {
					if code := b.runMethod(method, declaresObject, objects); code != 0 {
						t.Errorf("%s with the permissions %q: error code %d, want success", key, objects, code)
					}
				}
				for _, objects := range insufficient {
					if code := b.runMethod(method, declaresObject, objects); code != amqp091.AccessRefused {
						t.Errorf("%s with only the permissions %q: code %d, want a refusal", key, objects, code)
					}
				}
			}
		}
		if len(untested) > 0 {
			t.Errorf("the table lacks %q", slices.Collect(maps.Keys(untested)))
		}
	})
}

func TestPermissionsTableListsEveryClientMethod(t *testing.T) {
	covered := []string{"basic.deliver", "basic.return", "basic.get-empty", "connection.start", "connection.secure", "connection.tune", "connection.blocked", "connection.unblocked"} // sent by servers
	for _, row := range readPermissionRows(t) {
		covered = append(covered, row.methods...)
	}
	for id := range uint32(100 << 8) {
		m := wire.MethodName(uint16(id>>8), uint16(id&0xff))
		if m[0] >= 'a' && !strings.HasSuffix(m, "-ok") && !slices.Contains(covered, m) {
			t.Errorf("the table lacks %s", m)
		}
	}
}

// With three empty patterns a user can list queues and their counts, but cannot consume or change anything.
func TestEmptyPermissionsAllowListingOnly(t *testing.T) {
	nodetest.RunSimulated(t, func(t *testing.T) {
		b := startPermissionFixture(t)
		b.must(b.n.Metadata.Administer(t.Context(), meta.UserTags{Name: "app", Tags: []string{"management"}}))
		b.must(b.admin.QueueDeclare("queue", false, false, false, false, nil))
		const queuePath = "/api/queues/%2F/queue"
		if code, body := b.n.HTTPCall("GET", "/api/queues", "app"); code != http.StatusOK || !strings.Contains(string(body), `"messages_ready":0`) {
			t.Errorf("listing queues returned %d %s", code, body)
		}
		for _, r := range [][2]string{{"GET", "/api/warren/queues/%2F/queue/messages"}, {"DELETE", queuePath + "/contents"}, {"DELETE", queuePath}} {
			if code, body := b.n.HTTPCall(r[0], r[1], "app"); !strings.Contains(string(body), "refused for user 'app'") {
				t.Errorf("%q returned %d %s", r, code, body)
			}
		}
	})
}
