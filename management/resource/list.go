package resource

import (
	"cmp"
	"context"
	"fmt"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"warren/fsm/meta"
	"warren/management/api"
	"warren/management/command"
	"warren/management/resource/series"
	"warren/mq"
)

const (
	pageSize    = 100
	pageSizeMax = 500
	pagesMax    = 1 << 22 // so that an item's index fits a 32-bit int
)

// listSpec describes how to list resources of one kind.
type listSpec[T any] struct {
	name func(T) string
	show func([]T) ([]object, error) // builds the objects, which may be expensive
	// aliases, if set, returns further names that a filter matches.
	aliases func(T) []string
	// rank returns the sort key of a column. If it is nil, sorting builds all objects.
	rank func(column string) func(T) any
}

// listResponse returns a filtered and sorted list: all of it, or one page if requested.
func listResponse[T any](q *request, all []T, l listSpec[T]) (any, error) {
	name := l.name
	query := q.URL.Query()
	total := len(all)
	number, size, paged, err := parsePage(query.Get("page"), query.Get("page_size"))
	if err != nil {
		return nil, err
	}
	if paged {
		match, err := q.matcher(query.Get("name"), query.Get("use_regex") == "true")
		if err != nil {
			return nil, err
		}
		all = slices.DeleteFunc(slices.Clone(all), func(v T) bool {
			return !match(name(v)) && (l.aliases == nil || !slices.ContainsFunc(l.aliases(v), match))
		})
		if err := q.ctx.Err(); err != nil {
			return nil, err
		}
	}
	columns, sort, reverse := parseColumns(query.Get("columns")), query.Get("sort"), query.Get("sort_reverse") == "true"
	if sort == "name" { // no objects are needed for this
		all = sortedCopy(all, reverse, func(i, j int) int { return cmp.Compare(name(all[i]), name(all[j])) })
		sort = ""
	}
	if sort != "" && l.rank != nil {
		all = sortByColumn(all, l.rank(sort), reverse)
		sort = ""
	}
	found := len(all)
	first, last := 0, found
	if paged {
		first = min((number-1)*size, found) // a page after the last one is empty
		last = min(first+size, found)
	}
	if sort == "" {
		all, first, last = all[first:last], 0, last-first
	}
	items, err := l.show(all)
	if err != nil {
		return nil, err
	}
	if sort != "" {
		items = sortByColumn(items, func(o object) any { return field(o, sort) }, reverse)[first:last]
	}
	for i := range items {
		items[i] = selectColumns(items[i], columns)
	}
	if items == nil {
		items = []object{}
	}
	if !paged {
		return items, nil
	}
	return object{
		"items": items, "item_count": len(items), "filtered_count": found, "total_count": total,
		"page": number, "page_size": size, "page_count": (found + size - 1) / size,
	}, nil
}

// sortByColumn sorts by a column's value, which is computed once per item.
func sortByColumn[T any](all []T, column func(T) any, reverse bool) []T {
	keys := make([]any, len(all))
	for i, v := range all {
		keys[i] = column(v)
	}
	return sortedCopy(all, reverse, func(i, j int) int { return compareValues(keys[i], keys[j]) })
}

// sortedCopy returns a stably sorted copy. It sorts indexes, because the compiler emits the whole
// algorithm again for each type of element.
func sortedCopy[T any](all []T, reverse bool, compare func(i, j int) int) []T {
	indexes := make([]int, len(all))
	for i := range indexes {
		indexes[i] = i
	}
	slices.SortStableFunc(indexes, func(i, j int) int {
		if reverse {
			i, j = j, i
		}
		return compare(i, j)
	})
	out := make([]T, len(all))
	for pos, i := range indexes {
		out[pos] = all[i]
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
	number, err = strconv.Atoi(page)
	if perPage = pageSize; size != "" && err == nil {
		perPage, err = strconv.Atoi(size)
	}
	if err != nil {
		return 0, 0, false, badRequest("Pagination parameters are invalid")
	}
	if number < 1 || number > pagesMax || perPage < 1 || perPage > pageSizeMax {
		return 0, 0, false, &httpError{
			http.StatusBadRequest, "invalid_pagination_parameters",
			fmt.Sprintf("Invalid pagination parameters: page number %d, page size %d; a page has 1 to %d items", number, perPage, pageSizeMax),
		}
	}
	return number, perPage, true, nil
}

// matcher returns a case-insensitive name filter: a substring, or a regular expression with the syntax of
// policies. A regular expression filter matches nothing once the request's context has ended, so callers must
// check q.ctx after filtering.
func (q *request) matcher(text string, expression bool) (func(string) bool, error) {
	if text == "" {
		return func(string) bool { return true }, nil
	}
	if !expression {
		text = strings.ToLower(text)
		return func(name string) bool { return strings.Contains(strings.ToLower(name), text) }, nil
	}
	if len(text) > meta.PatternBytesMax {
		return nil, badRequest("the expression has more than %d bytes", meta.PatternBytesMax)
	}
	if err := meta.CheckPatternSize(text); err != nil {
		return nil, badRequest("%v", err)
	}
	p, err := meta.CompileCaseless(text)
	if err != nil {
		return nil, badRequest("%v; look-around is supported as ^(?!…), ^(?=…), (?<!…)$, (?<=…)$ and ^((?!…).)*$", err)
	}
	return func(name string) bool { return q.ctx.Err() == nil && p.MatchString(name) }, nil
}

// parseColumns splits a list of columns, each a dotted path, and sorts the longest paths first. A nested
// object that is selected whole is shared and must not be modified. With this order it replaces any of its
// fields that were selected earlier, instead of being written to.
func parseColumns(columns string) (all [][]string) {
	for c := range strings.SplitSeq(columns, ",") {
		if c != "" {
			all = append(all, strings.Split(c, "."))
		}
	}
	slices.SortStableFunc(all, func(a, b []string) int { return len(b) - len(a) })
	return all
}

// field returns the value at a dotted path in an object, or nil.
func field(o object, path string) any {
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
		from, to := o, out
		for i, step := range path {
			v, ok := from[step]
			if !ok {
				break
			}
			inner, deeper := v.(object)
			if i == len(path)-1 || !deeper {
				to[step] = v
				break
			}
			next, _ := to[step].(object)
			if next == nil {
				next = object{}
				to[step] = next
			}
			from, to = inner, next
		}
	}
	return out
}

// compareValues compares two column values. A missing value counts as zero.
func compareValues(a, b any) int {
	x, isText := a.(string)
	y, alsoText := b.(string)
	if isText || alsoText {
		return cmp.Compare(x, y)
	}
	return cmp.Compare(numberOf(a), numberOf(b))
}

func numberOf(v any) float64 {
	switch v := v.(type) {
	case bool:
		if v {
			return 1
		}
	case int:
		return float64(v)
	case int64:
		return float64(v)
	case uint64:
		return float64(v)
	case float64:
		return v
	}
	return 0
}

// listWithStats lists resources that are cheap to show, with their statistics.
func listWithStats[T any](q *request, all []T, name func(T) string, ref func(T) api.ObjectRef, show func(T) object) (any, error) {
	return listResponse(q, all, listSpec[T]{name: name, show: func(some []T) ([]object, error) { return withStats(q, some, ref, show) }})
}

// simpleList lists resources that are cheap to show and have no statistics.
func simpleList[T any](q *request, all []T, name func(T) string, show func(T) object) (any, error) {
	return listResponse(q, all, listSpec[T]{name: name, show: func(some []T) ([]object, error) {
		out := make([]object, len(some))
		for i, v := range some {
			out[i] = show(v)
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

// ranges parses the requested samples, with RabbitMQ's parameters: `lengths_age` and `lengths_incr` for queue
// lengths, and likewise `msg_rates_…`, `data_rates_…` and `node_stats_…`. The interval is rounded up to
// a multiple of the sampling tick.
func (q *request) ranges() (r api.Ranges, err error) {
	r.At = time.Now()
	r.Until = r.At.Add(-time.Second).Unix() // all nodes have taken this sample by now
	for name, to := range map[string]*api.Range{"lengths": &r.Lengths, "msg_rates": &r.Rates, "data_rates": &r.Data, "node_stats": &r.Node} {
		age, step := q.URL.Query().Get(name+"_age"), q.URL.Query().Get(name+"_incr")
		if age == "" || step == "" {
			continue
		}
		a, aerr := strconv.ParseInt(age, 10, 64)
		s, serr := strconv.ParseInt(step, 10, 64)
		if aerr != nil || serr != nil || a < 0 || s < 1 || a/s > samplesMax {
			return r, badRequest("%s_age and %s_incr must be numbers of seconds, and select at most %d samples", name, name, samplesMax)
		}
		*to = api.Range{Age: a, Step: (s-1)/api.TickSeconds*api.TickSeconds + api.TickSeconds}
	}
	return r, nil
}

// trendsOf fetches the statistics of the given objects, in order. An entry is nil if it is unknown, or if the
// request disables statistics.
func trendsOf[T any](q *request, all []T, ref func(T) api.ObjectRef) ([]api.Trends, api.Ranges, error) {
	r, err := q.ranges()
	if err != nil || q.flag("disable_stats") && !q.flag("enable_queue_totals") {
		return make([]api.Trends, len(all)), r, err
	}
	r.Idle = len(all) <= idleSampledMax
	refs := make([]api.ObjectRef, len(all))
	for i, v := range all {
		refs[i] = ref(v)
	}
	return q.node.History.Trends(q.ctx, refs, r), r, nil
}

// withStats builds the objects for some items, including their statistics.
func withStats[T any](q *request, items []T, ref func(T) api.ObjectRef, show func(T) object) ([]object, error) {
	trends, r, err := trendsOf(q, items, ref)
	if err != nil {
		return nil, err
	}
	out := make([]object, len(items))
	for i, v := range items {
		out[i] = show(v)
		series.AddTrends(out[i], trends[i], &r)
		series.AddPartialTotals(out[i], trends[i])
	}
	return out, nil
}

// objectWithStats returns one resource with its statistics.
func objectWithStats[T any](q *request, v T, ref func(T) api.ObjectRef, show func(T) object) (any, error) {
	out, err := withStats(q, []T{v}, ref, show)
	if err != nil {
		return nil, err
	}
	return objectResponse(q, out[0])
}
