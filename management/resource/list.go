package resource

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"net/http"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/internal/typed"
	"warren/management/api"
	"warren/management/column"
	"warren/management/command"
	"warren/mq"
)

const (
	pageSizeDefault = 100
	pageSizeMax     = 500
	pagesMax        = 1 << 22 // so that an item's index fits a 32-bit int
)

// listSpec describes how to list resources of one kind.
type listSpec[T any] struct {
	name      func(T) string
	toObjects func([]T) ([]object, error) // builds the objects, which may be expensive
	// aliases, if set, returns further names that a filter matches.
	aliases func(T) []string
	// sortKey returns the sort key of a column. If it is nil, sorting builds all objects.
	sortKey func(column string) func(T) any
}

// listResponse returns a filtered and sorted list: all of it, or one page if requested.
func listResponse[T any](q *request, resources []T, spec listSpec[T]) (any, error) {
	name := spec.name
	query := q.URL.Query()
	total := len(resources)
	number, size, paged, err := parsePage(query.Get("page"), query.Get("page_size"))
	if err != nil {
		return nil, err
	}
	if paged {
		match, err := q.newNameFilter(query.Get("name"), q.boolParam("use_regex"))
		if err != nil {
			return nil, err
		}
		resources = slices.DeleteFunc(slices.Clone(resources), func(v T) bool {
			return !match(name(v)) && (spec.aliases == nil || !slices.ContainsFunc(spec.aliases(v), match))
		})
		if err := q.ctx.Err(); err != nil {
			return nil, err
		}
	}
	columns, sort, reverse := parseColumns(query.Get("columns")), query.Get("sort"), q.boolParam("sort_reverse")
	q.fields = fieldsOf(columns, sort)
	if sort == "name" { // no objects are needed for this
		resources = sortedCopy(resources, reverse, func(i, j int) int { return cmp.Compare(name(resources[i]), name(resources[j])) })
		sort = ""
	}
	if sort != "" {
		keys, err := sortKeys(q, resources, spec, sort)
		if err != nil {
			return nil, err
		}
		resources = sortedCopy(resources, reverse, func(i, j int) int { return compareValues(keys[i], keys[j]) })
	}
	if !paged {
		return q.streamList(spec.source(resources), columns)
	}
	filteredCount := len(resources)
	first := min((number-1)*size, filteredCount) // a page after the last one is empty
	resources = resources[first:min(first+size, filteredCount)]
	items, err := q.streamList(spec.source(resources), columns)
	if err != nil {
		return nil, err
	}
	return object{
		"items": items, "item_count": len(resources), "filtered_count": filteredCount, "total_count": total,
		"page": number, "page_size": size, "page_count": (filteredCount + size - 1) / size,
	}, nil
}

func (spec listSpec[T]) source(resources []T) listSource {
	return listSource{len(resources), func(first, end int) ([]object, error) { return spec.toObjects(resources[first:end]) }}
}

// sortKeys returns a column's value for each resource.
func sortKeys[T any](q *request, resources []T, spec listSpec[T], column string) ([]any, error) {
	if spec.sortKey == nil {
		return q.columnValues(spec.source(resources), column)
	}
	keyOf, keys := spec.sortKey(column), make([]any, len(resources))
	for i, v := range resources {
		keys[i] = keyOf(v)
	}
	return keys, nil
}

// sortedCopy returns a stably sorted copy. It sorts indexes, because the compiler emits the whole
// algorithm again for each type of element.
func sortedCopy[T any](items []T, reverse bool, compare func(i, j int) int) []T {
	indexes := make([]int, len(items))
	for i := range indexes {
		indexes[i] = i
	}
	slices.SortStableFunc(indexes, func(i, j int) int {
		if reverse {
			i, j = j, i
		}
		return compare(i, j)
	})
	out := make([]T, len(items))
	for pos, i := range indexes {
		out[pos] = items[i]
	}
	return out
}

// objectResponse returns one resource with the requested columns.
func objectResponse(q *request, o object) (any, error) {
	return selectColumns(o, parseColumns(q.URL.Query().Get("columns"))), nil
}

func parsePage(page, size string) (number, perPage int, paged bool, err error) {
	if page == "" {
		return 0, 0, false, nil
	}

	n, pageErr := typed.Integer(page)
	items, sizeErr := typed.Integer(cmp.Or(size, strconv.Itoa(pageSizeDefault)))
	switch err := cmp.Or(pageErr, sizeErr); {
	case typed.IsAmbiguous(err):
		return 0, 0, false, badRequest("Pagination parameters are invalid: %v", err)
	case err != nil:
		return 0, 0, false, badRequest("Pagination parameters are invalid")
	}

	number, perPage = int(n), int(items)
	if n < 1 || n > pagesMax || items < 1 || items > pageSizeMax {
		return 0, 0, false, &httpError{
			http.StatusBadRequest, "invalid_pagination_parameters",
			fmt.Sprintf("Invalid pagination parameters: page number %d, page size %d; a page has 1 to %d items", number, perPage, pageSizeMax),
		}
	}
	return number, perPage, true, nil
}

// newNameFilter returns a case-insensitive name filter: a substring, or a regular expression (meta.Filter).
// A regular expression filter matches nothing once the request's context has ended, so callers must
// check q.ctx after filtering.
func (q *request) newNameFilter(text string, isRegexp bool) (func(string) bool, error) {
	if text == "" {
		return func(string) bool { return true }, nil
	}
	if !isRegexp {
		text = strings.ToLower(text)
		return func(name string) bool { return strings.Contains(strings.ToLower(name), text) }, nil
	}
	if len(text) > meta.PatternBytesMax {
		return nil, badRequest("the expression has more than %d bytes", meta.PatternBytesMax)
	}
	p, err := meta.CompileFilter("(?i)" + text)
	if err != nil {
		return nil, badRequest("%v", err)
	}
	return func(name string) bool { return q.ctx.Err() == nil && p.MatchString(name) }, nil
}

// parseColumns splits a list of columns, each a dotted path, and sorts the longest paths first. A nested
// object that is selected whole is shared and must not be modified. With this order it replaces any of its
// fields that were selected earlier, instead of being written to.
func parseColumns(columns string) (paths [][]string) {
	for c := range strings.SplitSeq(columns, ",") {
		if c != "" {
			paths = append(paths, strings.Split(c, "."))
		}
	}
	slices.SortStableFunc(paths, func(a, b []string) int { return len(b) - len(a) })
	return paths
}

// fieldsOf returns the fields that a list needs for its columns and its order.
func fieldsOf(columns [][]string, sort string) column.Selection {
	if len(columns) == 0 {
		return nil
	}
	sortField, _, _ := strings.Cut(cmp.Or(sort, "name"), ".")
	fields := column.Selection{sortField: true}
	for _, path := range columns {
		fields[path[0]] = true
	}
	return fields
}

// definitionFields are those of queues, exchanges and connections that never come from statistics.
var definitionFields = []string{
	"name", "vhost", "type", "durable", "auto_delete", "exclusive", "internal", "arguments", "policy", "operator_policy",
	"effective_policy_definition", "node", "leader", "members", "online", "user", "protocol", "client_properties", "former_declarations",
}

// lengthFields are the further ones for which api.Ranges.LengthsOnly is enough.
var lengthFields = []string{
	"messages", "messages_details", "messages_ready", "messages_ready_details", "messages_unacknowledged",
	"messages_unacknowledged_details", "consumers", "state",
}

// needsStats reports whether a requested field may come from statistics, which are fetched from all nodes.
func (q *request) needsStats() bool { return !q.selectsOnly(definitionFields) }

func (q *request) selectsOnly(allowed []string) bool {
	for field := range q.fields {
		if !slices.Contains(allowed, field) {
			return false
		}
	}
	return q.fields != nil
}

// fieldAtPath returns the value at a dotted path in an object, or nil.
func fieldAtPath(o object, path string) any {
	var v any = o
	for step := range strings.SplitSeq(path, ".") {
		inner, ok := v.(object)
		if !ok {
			return nil
		}
		v = inner[step]
	}
	return v
}

// selectColumns returns an object with only the given columns, or o itself if there are none.
func selectColumns(o object, columns [][]string) object {
	if len(columns) == 0 {
		return o
	}
	out := object{}
	for _, path := range columns {
		src, dst := o, out
		for i, step := range path {
			v, ok := src[step]
			if !ok {
				break
			}
			inner, isObject := v.(object)
			if i == len(path)-1 || !isObject {
				dst[step] = v
				break
			}
			next, _ := dst[step].(object)
			if next == nil {
				next = object{}
				dst[step] = next
			}
			src, dst = inner, next
		}
	}
	return out
}

// compareValues compares two column values. A missing value counts as zero.
func compareValues(a, b any) int {
	x, aIsString := toText(a)
	y, bIsString := toText(b)
	if aIsString || bIsString {
		return cmp.Compare(x, y)
	}
	return cmp.Compare(toFloat(a), toFloat(b))
}

func toText(v any) (text string, ok bool) {
	_, isNumber := v.(json.Number)
	if s := reflect.ValueOf(v); s.Kind() == reflect.String && !isNumber {
		return s.String(), true
	}
	return "", false
}

func toFloat(v any) float64 {
	if number, ok := v.(json.Number); ok {
		f, _ := number.Float64() // it was formatted from one
		return f
	}

	switch n := reflect.ValueOf(v); {
	case v == true:
		return 1
	case n.CanInt():
		return float64(n.Int())
	case n.CanUint():
		return float64(n.Uint())
	case n.CanFloat():
		return n.Float()
	}
	return 0
}

// listWithStats lists resources that are cheap to show, with their statistics.
func listWithStats[T any](q *request, items []T, name func(T) string, ref func(T) api.ObjectRef, toObject func(T) object) (any, error) {
	return listResponse(q, items, listSpec[T]{name: name, toObjects: func(page []T) ([]object, error) { return objectsWithStats(q, page, ref, toObject) }})
}

// simpleList lists resources that are cheap to show and have no statistics.
func simpleList[T any](q *request, items []T, name func(T) string, toObject func(T) object) (any, error) {
	return listResponse(q, items, listSpec[T]{name: name, toObjects: func(page []T) ([]object, error) {
		out := make([]object, len(page))
		for i, v := range page {
			out[i] = toObject(v)
		}
		return out, nil
	}})
}

// History has the sampled statistics of the cluster.
type History interface {
	command.History
	// Rank returns a column's value for each queue where it is not 0, or nil if leaders do not know the column.
	Rank(ctx context.Context, column string) map[mq.QueueID]float64
}

// samplesMax limits the samples per statistic in a request.
const samplesMax = 400

// idleSampledMax is the largest list in which idle objects get all their samples. In a longer list they get
// only the current value, so that listing 100 000 idle queues stays cheap.
const idleSampledMax = 100

// parseRanges parses the requested samples, with RabbitMQ's parameters: `lengths_age` and `lengths_incr` for queue
// lengths, and likewise `msg_rates_…`, `data_rates_…` and `node_stats_…`. The interval is rounded up to
// a multiple of the sampling tick.
func (q *request) parseRanges() (r api.Ranges, err error) {
	r.At = q.now()
	r.Until = r.At.Add(-time.Second).Unix() // all nodes have taken this sample by now
	for name, dst := range map[string]*api.Range{"lengths": &r.Lengths, "msg_rates": &r.Rates, "data_rates": &r.Data, "node_stats": &r.Node} {
		age, step := q.URL.Query().Get(name+"_age"), q.URL.Query().Get(name+"_incr")
		if age == "" || step == "" {
			continue
		}
		a, aerr := strconv.ParseInt(age, 10, 64)
		s, serr := strconv.ParseInt(step, 10, 64)
		if aerr != nil || serr != nil || a < 0 || s < 1 || a/s > samplesMax {
			return r, badRequest("%s_age and %s_incr must be numbers of seconds, and select at most %d samples", name, name, samplesMax)
		}
		*dst = api.Range{Age: a, Step: (s-1)/api.TickSeconds*api.TickSeconds + api.TickSeconds}
	}
	return r, nil
}

// fetchTrends fetches the statistics of the given objects, in order. An entry is nil if it is unknown, or if the
// request disables statistics.
func fetchTrends[T any](q *request, items []T, ref func(T) api.ObjectRef) ([]api.Trends, api.Ranges, error) {
	r, err := q.parseRanges()
	if err != nil || !q.needsStats() || q.boolParam("disable_stats") && !q.boolParam("enable_queue_totals") {
		return make([]api.Trends, len(items)), r, err
	}
	r.Idle = max(len(items), q.listLength) <= idleSampledMax
	r.LengthsOnly = q.selectsOnly(slices.Concat(definitionFields, lengthFields))
	r.TimedOut = &q.timedOut
	refs := make([]api.ObjectRef, len(items))
	for i, v := range items {
		refs[i] = ref(v)
	}
	return q.node.History.Trends(q.ctx, refs, r), r, nil
}

// objectsWithStats builds the objects for some items, including their statistics.
func objectsWithStats[T any](q *request, items []T, ref func(T) api.ObjectRef, toObject func(T) object) ([]object, error) {
	trends, r, err := fetchTrends(q, items, ref)
	if err != nil {
		return nil, err
	}
	out := make([]object, len(items))
	for i, v := range items {
		out[i] = toObject(v)
		addSelectedTrends(out[i], trends[i], &r, q.fields)
		addPartialTotals(out[i], trends[i])
	}
	return out, nil
}

// objectWithStats returns one resource with its statistics.
func objectWithStats[T any](q *request, v T, ref func(T) api.ObjectRef, toObject func(T) object) (any, error) {
	out, err := objectsWithStats(q, []T{v}, ref, toObject)
	if err != nil {
		return nil, err
	}
	return objectResponse(q, out[0])
}
