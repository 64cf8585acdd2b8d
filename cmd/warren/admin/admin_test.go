package admin

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
)

// runCommandLine runs a command line against a server with a fixed response. It returns the request and the output.
func runCommandLine(t *testing.T, line string, status int, response string) (request, out string, err error) {
	t.Helper()
	requests := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		user, password, _ := r.BasicAuth()
		body, _ := io.ReadAll(r.Body)
		requests <- strings.TrimSpace(fmt.Sprintf("%s:%s %s %s %s", user, password, r.Method, r.RequestURI, body))
		w.WriteHeader(status)
		fmt.Fprint(w, response)
	}))
	defer server.Close()
	var printed strings.Builder
	err = run(t.Context(), append([]string{"-U", server.URL}, strings.Fields(line)...), strings.NewReader("{}"), &printed)
	if len(requests) > 0 {
		request = <-requests
	}
	return request, printed.String(), err
}

func TestBothSyntaxesSendSameRequest(t *testing.T) {
	for want, lines := range map[string][]string{
		`guest:guest PUT /api/queues/v/a%2Fb {"arguments":{"n":9007199254740993,"x-queue-type":"quorum"},"auto_delete":false,"durable":true}`: {
			`-V v declare queue name=a/b queue_type=quorum arguments={"n":9007199254740993}`,
			`queues declare --vhost v --name a/b --type quorum --durable true --arguments {"n":9007199254740993}`,
		},
		`a:b PUT /api/users/u {"password":"p=q","tags":""}`: {
			"declare user name=u password=p=q tags= --username=a --password b", "--user a -pb declare user --name u --password p=q",
		},
		`a:b PUT /api/permissions/v/u {"configure":"","read":"r","write":"w"}`: {
			"declare permission vhost=v user=u configure= write=w read=r --username a -p b",
			"-u a -p b -V v declare permissions --username u --configure= --write w --read r",
		},
		`guest:guest POST /api/bindings/%2F/e/x/e/y {"arguments":{},"routing_key":"#"}`: {
			"declare binding source=x destination=y destination_type=exchange routing_key=#",
			"bindings declare --source x --destination y --destination-type exchange --routing-key #",
		},
		`guest:guest PUT /api/policies/%2F/p {"apply-to":"queues","definition":{},"pattern":".","priority":2}`: {
			"declare policy name=p pattern=. definition={} apply-to=queues priority=2",
		},
		`guest:guest POST /api/exchanges/%2F/amq.default/publish {"payload":"e30=","payload_encoding":"base64","properties":{},"routing_key":"q"}`: {
			"publish exchange= routing_key=q",
		},
		`guest:guest PUT /api/parameters/shovel/v/s {"value":{"ack-mode":"no-ack","dest-exchange-key":"k","dest-uri":"amqp://b","reconnect-delay":2,"src-predeclared":true,"src-queue":"q","src-uri":"amqp://"}}`: {
			"-V v shovels declare_amqp091 --name s --source-uri amqp:// --source-queue q --predeclared-source --destination-uri amqp://b " +
				"--destination-exchange-routing-key k --ack-mode no-ack --reconnect-delay 2",
		},
		`guest:guest PUT /api/parameters/shovel/%2F/s {"value":{"dest-address":"b","dest-protocol":"amqp10","dest-uri":"amqp://b","src-address":"a","src-protocol":"amqp10","src-uri":"amqp://a"}}`: {
			"shovels declare_amqp10 --name s --source-uri amqp://a --source-address a --destination-uri amqp://b --destination-address b",
		},
		`guest:guest PUT /api/parameters/federation-upstream/%2F/u {"value":{"expires":5,"queue":"q","uri":"amqp://b"}}`: {
			"federation declare_upstream_for_queues --name u --uri amqp://b --queue-name q --ttl 5",
			`declare parameter component=federation-upstream name=u value={"uri":"amqp://b","queue":"q","expires":5}`,
		},
		"guest:guest DELETE /api/parameters/shovel/%2F/s": {"shovels delete --name s", "delete parameter component=shovel name=s"},
		"guest:guest POST /api/definitions {}":            {"import -", "definitions import --file -"},
		"guest:guest GET /mq/api/queues/%2F":              {"--path-prefix /mq -V / list queues", "--path-prefix /mq/api queues list --vhost /"},
	} {
		for _, line := range lines {
			if got, _, err := runCommandLine(t, line, http.StatusOK, "{}"); got != want || err != nil {
				t.Errorf("%s:\n got %s, %v\nwant %s", line, got, err, want)
			}
		}
	}
}

func TestInvalidCommandLineSendsNoRequest(t *testing.T) {
	for line, want := range map[string]string{
		"":                                    "unknown command",
		"streams list":                        "a part of Warren",
		"declare queue":                       "name is required",
		"delete queue name=":                  "name is empty",
		"delete queue name=q vhost=":          "vhost is empty",
		"declare queue name=q durabel=true":   "unknown field durabel",
		"declare queue name=q durable=maybe":  "true or false",
		"declare queue name=q arguments=null": "not a JSON object",
		"delete queue --name q --if-empty x":  "unknown option if-empty",
		"--insecure=false list queues":        "takes no value",
		"-f kvp get queue=q":                  "unknown format",
		"declare binding source=x destination=q destination_type=": "queue or exchange",
	} {
		if request, _, err := runCommandLine(t, line, http.StatusOK, "{}"); request != "" || err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: sent %q, error %v, want %q", line, request, err, want)
		}
	}
}

func TestResponseOutput(t *testing.T) {
	const queues = `[{"name":"orders","messages":12000000,"durable":true}]`
	for _, tt := range []struct{ line, response, want string }{
		{"list queues", queues, "+--------+----------+\n| name   | messages |\n+--------+----------+\n| orders | 12000000 |\n+--------+----------+\n"},
		{"-f tsv list queues name durable", queues, "name\tdurable\norders\tTrue\n"},
		{"-q -f tsv list queues name", queues, "orders\n"},
		{"list queues", "[]", "No items\n"},
		{"publish routing_key=q payload=x", `{"routed":false}`, "Message published but NOT routed\n"},
		{"export -", queues, queues},
	} {
		if _, out, err := runCommandLine(t, tt.line, http.StatusOK, tt.response); out != tt.want || err != nil {
			t.Errorf("%s: %q, %v, want %q", tt.line, out, err, tt.want)
		}
	}
}

func TestErrorIncludesServerReason(t *testing.T) {
	if _, _, err := runCommandLine(t, "delete queue name=q", http.StatusNotFound, `{"reason":"no queue"}`); err == nil || !strings.Contains(err.Error(), "no queue") {
		t.Errorf("error %v", err)
	}
	if _, _, err := runCommandLine(t, "delete queue --name q --idempotently", http.StatusNotFound, "{}"); err != nil {
		t.Error(err)
	}
}
