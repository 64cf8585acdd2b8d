package resource

import (
	"fmt"
	"strconv"

	"warren/management/api"
)

const (
	browseCount        = 50 // messages of a page, unless the request says
	browseCountMax     = 500
	browsePayloadBytes = 4096 // of each, unless the request says
	browsePayloadMax   = 64 << 10
	searchBytesMax     = 1024
	// wholePayloadMax is how much of a payload is put into JSON; all of it can be downloaded.
	wholePayloadMax = 8 << 20
)

func browsing() []route {
	return []route{
		{"GET /api/warren/queues/{vhost}/{queue}/messages", operators, browseQueue},
		{"GET /api/warren/queues/{vhost}/{queue}/messages/{position}", operators, browseMessage},
	}
}

func (q *request) caller() api.Caller { return api.Caller{User: q.who.User} }

// number reads a parameter of the address that is a number up to most.
func (q *request) number(name string, otherwise, most uint64) (uint64, error) {
	text := q.URL.Query().Get(name)
	if text == "" {
		return otherwise, nil
	}
	n, err := strconv.ParseUint(text, 10, 64)
	if err != nil || n > most {
		return 0, badRequest("%s must be a number from 0 to %d, not '%s'", name, most, text)
	}
	return n, nil
}

// browseQueue shows messages of a queue as they are.
func browseQueue(q *request) (any, error) {
	x, err := q.queue()
	if err != nil {
		return nil, err
	}
	ask := api.Browse{Search: q.URL.Query().Get("search")}
	if len(ask.Search) > searchBytesMax {
		return nil, badRequest("search has more than %d bytes", searchBytesMax)
	}
	switch order := q.URL.Query().Get("order"); order {
	case "", "oldest":
	case "newest":
		ask.Newest = true
	case "due":
		ask.ByDue = true
	default:
		return nil, badRequest("order must be oldest, newest or due, not '%s'", order)
	}
	if ask.From, err = q.number("from", 0, ^uint64(0)); err != nil {
		return nil, err
	}
	count, err := q.number("count", browseCount, browseCountMax)
	if err != nil {
		return nil, err
	}
	truncate, err := q.number("truncate", browsePayloadBytes, browsePayloadMax)
	if err != nil {
		return nil, err
	}
	if ask.Count, ask.BodyBytes = int(count), int(truncate); count == 0 {
		return nil, badRequest("count must be 1 or more")
	}
	return q.node.Browse(q.ctx, q.caller(), x, ask)
}

// browseMessage shows one message, or with download gives its payload as a file.
func browseMessage(q *request) (any, error) {
	x, err := q.queue()
	if err != nil {
		return nil, err
	}
	at, err := strconv.ParseUint(q.PathValue("position"), 10, 64)
	if err != nil || at == 0 {
		return nil, badRequest("a position is a number from 1 on, not '%s'", q.PathValue("position"))
	}
	download := false
	switch v := q.URL.Query().Get("download"); v {
	case "", "0", "false":
	case "1", "true":
		download = true
	default:
		return nil, badRequest("download must be 1 or 0, not '%s'", v)
	}
	ask := api.Browse{From: at, Count: 1, BodyBytes: wholePayloadMax}
	if download {
		ask.BodyBytes = 1<<31 - 1
	}
	found, err := q.node.Browse(q.ctx, q.caller(), x, ask)
	switch {
	case err != nil:
		return nil, err
	case len(found.Items) == 0 || found.Items[0].Position != at:
		return nil, &problem{404, "not_found", fmt.Sprintf("message %d is not in the queue any more", at)}
	case download:
		return file{fmt.Sprintf("%s-%d", x.Name, at), found.Items[0].Body}, nil
	}
	return &found.Items[0], nil
}
