package resource

import (
	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/mq/format"
)

// parseHeaderMatch parses the parameter or field "header", which is nil if it is absent.
func parseHeaderMatch(text *string) (format.HeaderMatch, error) {
	if text == nil {
		return format.HeaderMatch{}, nil
	}

	match, err := format.ParseHeaderMatch(*text)
	if err != nil {
		return match, badRequest("header %v", err)
	}
	return match, nil
}

// messageSelection returns the query parameters that select messages by their content.
func (q *request) messageSelection() (search string, header format.HeaderMatch, err error) {
	query := q.URL.Query()
	search = query.Get("search")
	switch {
	case len(search) > searchBytesMax:
		err = badRequest("search has more than %d bytes", searchBytesMax)
	case len(query["header"]) > 1:
		err = badRequest("header can be given only once")
	case query.Has("header"):
		header, err = parseHeaderMatch(new(query.Get("header")))
	}
	return search, header, err
}

// countMessages counts all messages of a queue by a header.
func countMessages(q *request, x *meta.Queue) (_ any, err error) {
	req := api.Tally{By: q.URL.Query().Get("by")}
	if req.By == "" {
		return nil, badRequest("by must name a header")
	}
	if req.Search, req.Header, err = q.messageSelection(); err != nil {
		return nil, err
	}

	values, err := q.amountParam("count", typed.Count, browseCountDefault, browseCountMax)
	if err != nil {
		return nil, err
	}
	req.Values = int(values)
	return q.node.Messages.Tally(q.ctx, q.caller(), x, req)
}
