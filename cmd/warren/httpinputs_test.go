package main

import (
	"cmp"
	"encoding/json"
	"fmt"
	"net/http"
	"net/url"
	"path"
	"slices"
	"strings"
	"testing"

	"warren/broker/admin/move"
	"warren/internal/testwait"
	"warren/internal/typed"
	"warren/management/openapi/openapitest"
	"warren/test/harness/client"
)

// strictBooleans also has a text that must not be taken for false.
var strictBooleans = forms{booleans.meanings, map[string]string{"maybe": "400"}}

// httpRequests has what an operation needs besides the field that is tried: a query, and a body.
var httpRequests = map[string][2]string{
	"counts":       {"by=tenant"},
	"find-message": {"id=a"},
	"tail":         {"cursor=x"}, // is refused, so that no tail stays open
	"readers":      {"page=1"}, "changes": {"page=1"}, "links": {"page=1"}, "refusals": {"page=1"},
	"timeline":    {"since=2020-01-01"},
	"acceptances": {"", `{"kind":"no_consumer","vhost":"/","object":"q"}`},
	"moves":       {"", `{"to":{"queue":"other"},"dry_run":true}`},
	"change":      {"", `{"set":{"x-keep-acknowledged":"1h"}}`},
	"replay":      {"", `{"since":0}`},
	"retention":   {"", `{"retention_ms":3600000}`},
	"preview":     {"", `{"vhost":"/","name":"p","pattern":"p","definition":{"max-length":1},"policies":[]}`},
	"definitions": {"", `{"policies":[]}`},
	"password":    {"", `{"password":"next"}`},
}

var httpNames = strings.NewReplacer("{vhost}", "%2F", "{queue}", "q", "{stream}", "s", "{exchange}", "amq.topic", "{user}", "app", "{position}", "1", "{entry}", "1")

// httpInputs lists the typed parameters and JSON fields in openapi.json, and those of RabbitMQ's routes that take more than in RabbitMQ.
func httpInputs(t *testing.T, address string) (inputs []input) {
	server := client.Guest(address)
	server.Must(t, "PUT", "/api/queues/%2F/q", `{"durable":true,"arguments":{"x-keep-acknowledged":"1h"}}`)
	server.Must(t, "PUT", "/api/queues/%2F/other", `{"durable":true}`)
	server.Must(t, "PUT", "/api/queues/%2F/s", `{"durable":true,"arguments":{"x-queue-type":"stream"}}`)
	server.Must(t, "PUT", "/api/users/app", `{"password":"first","tags":""}`)

	d := openapitest.Load(t)
	for _, o := range d.Operations() {
		needs := httpRequests[path.Base(strings.TrimSuffix(o.Path, "/{vhost}"))]
		r := httpRequest{t, server, o.Method, httpNames.Replace(o.Path), needs[0], cmp.Or(needs[1], "{}")}
		if o.RequestBody == nil {
			r.body = ""
		}

		for _, p := range o.Parameters {
			for _, f := range formsOfField(p.Name, p.Schema) {
				if p.In == "query" {
					inputs = append(inputs, r.input(o.Pattern()+"?"+p.Name, f, func(text string) httpRequest { return r.withParameter(p.Name, text) }))
				}
			}
		}
		if o.RequestBody != nil {
			inputs = append(inputs, r.fieldInputs(d, o.RequestBody.Content.JSON(), nil)...)
		}
	}
	return append(inputs, extendedInputs(t, server)...)
}

// formsOfField returns the tables of forms that apply to a parameter or a field, if any.
func formsOfField(name string, s *openapitest.Schema) []forms {
	switch {
	case name == "keep_old", name == "until" && strings.Contains(s.Description, "forever"): // these lie ahead
		return []forms{durations}
	case name == "since", name == "until", name == "time":
		return []forms{times, durations}
	case name == "use_regex", name == "sort_reverse": // as in RabbitMQ, any other text is false
		return []forms{booleans}
	case slices.Contains(s.Type, "boolean"):
		return []forms{strictBooleans}
	case !slices.Contains(s.Type, "integer"):
		return nil
	case strings.HasSuffix(name, "_ms"):
		return []forms{formsOfUnit[typed.Milliseconds]}
	case strings.Contains(s.Description, "bytes"):
		return []forms{formsOfUnit[typed.Bytes]}
	}
	return []forms{formsOfUnit[typed.Count]}
}

type httpRequest struct {
	t                         *testing.T
	server                    client.API
	method, path, query, body string
}

func (r httpRequest) send() (got client.Response) {
	testwait.For(r.t, "the end of earlier moves", func() bool {
		got = r.server.Do(r.t, r.method, r.path+"?"+r.query, r.body)
		return !strings.Contains(string(got.Body), move.ErrTooMany.Text)
	})
	return got
}

func (r httpRequest) withParameter(name, text string) httpRequest {
	query, _ := url.ParseQuery(r.query)
	query.Set(name, text)
	r.query = query.Encode()
	return r
}

func (r httpRequest) withField(keys []string, value any) httpRequest {
	var body map[string]any
	if err := json.Unmarshal([]byte(r.body), &body); err != nil {
		r.t.Fatal(err)
	}

	parent := body
	for _, key := range keys[:len(keys)-1] {
		parent = parent[key].(map[string]any)
	}
	parent[keys[len(keys)-1]] = value

	text, _ := json.Marshal(body)
	r.body = string(text)
	return r
}

// input has the status as its effect, because most responses change with time. A refusal that the request also gets without
// the value is not about the value.
func (r httpRequest) input(name string, f forms, with func(text string) httpRequest) input {
	return input{name, f, func(text string) (any, error) {
		got := with(text).send()
		if got.StatusCode == http.StatusBadRequest && string(got.Body) != string(r.send().Body) {
			return nil, fmt.Errorf("%s: %s", got.Status, got.Body)
		}
		return got.StatusCode, nil
	}}
}

func (r httpRequest) fieldInputs(d *openapitest.Document, s *openapitest.Schema, keys []string) (inputs []input) {
	switch name := path.Base(s.Ref); {
	case name == "DeadLetterSelection": // it is copied from a response
		return nil
	case s.Ref != "":
		s = d.Components.Schemas.Get(name)
	}

	for _, p := range s.Properties {
		keys := append(slices.Clone(keys), p.Key)
		name := r.method + " " + r.path + " " + strings.Join(keys, ".")
		for _, f := range formsOfField(p.Key, p.Value) {
			if !slices.Contains(p.Value.Type, "string") {
				r.t.Errorf("%s: openapi.json does not allow a text", name)
			}
			inputs = append(inputs, r.input(name, f, func(text string) httpRequest { return r.withField(keys, text) }))
		}
		inputs = append(inputs, r.fieldInputs(d, p.Value, keys)...)
	}
	return inputs
}

// extendedInputs reads each value back from the object that has it.
func extendedInputs(t *testing.T, server client.API) (inputs []input) {
	const (
		shovel   = `{"value":{"src-uri":"amqp://","src-queue":"from","dest-uri":"amqp://","dest-queue":"to","dedup-key":"id","deduplicate":"VALUE"}}`
		exchange = `{"type":"x-message-deduplication","arguments":{"x-cache-size":1,"x-cache-ttl":"VALUE"}}`
		message  = `{"routing_key":"other","payload":"","payload_encoding":"string","properties":{"KEY":"VALUE"}}`
	)
	send := func(method, path, body, text string) error {
		if got := server.Do(t, method, path, strings.Replace(body, "VALUE", text, 1)); got.StatusCode/100 != 2 {
			return fmt.Errorf("%s: %s", got.Status, got.Body)
		}
		return nil
	}
	property := func(key string) func(string) (any, error) {
		return func(text string) (any, error) {
			err := send("POST", "/api/exchanges/%2F/amq.default/publish", strings.Replace(message, "KEY", key, 1), text)
			return string(server.Must(t, "POST", "/api/queues/%2F/other/get", `{"count":1,"ackmode":"ack_requeue_false","encoding":"auto"}`)), err
		}
	}
	cacheTTL := func(text string) (any, error) {
		const path = "/api/exchanges/%2F/cache"
		defer server.Do(t, "DELETE", path, nil)

		err := send("PUT", path, exchange, text)
		return strings.ReplaceAll(string(server.Do(t, "GET", path+"?columns=arguments", nil).Body), `"`, ""), err
	}
	deduplicate := func(text string) (any, error) { // dedup-key is refused if it is off
		const path = "/api/parameters/shovel/%2F/typed"
		defer server.Do(t, "DELETE", path, nil)

		err := send("PUT", path, shovel, text)
		if strings.Contains(fmt.Sprint(err), "must not be false") {
			return false, nil
		}
		return true, err
	}

	return []input{
		{"the property expiration", formsOfUnit[typed.Milliseconds], property("expiration")},
		{"the property timestamp", times, property("timestamp")},
		{"x-cache-ttl", formsOfUnit[typed.Milliseconds], cacheTTL},
		{"a shovel's deduplicate", booleans, deduplicate},
	}
}
