package definitions

import (
	"encoding/json"
	"fmt"
	"slices"
)

// The definitions of a backup can exceed the size of a request, and are then restored in pieces. Each piece
// is a self-contained definitions file: it repeats the users, vhosts, exchanges and queues that its entries
// refer to, and an import leaves these unchanged if they exist.

// Piece is a definitions file with some entries of a larger one.
type Piece struct {
	File []byte
	// Queues are the names of the queues in the piece, for Subset and RestoreMarkers. A final empty name
	// means that the next piece has more bindings of the last queue.
	Queues []string
}

// continuationMarker ends Piece.Queues if the last queue has more bindings in the next piece.
const continuationMarker = ""

// cutContinuationMarker takes a Piece.Queues, and returns all queue names and the names of the queues that have no
// further bindings in the next piece.
func cutContinuationMarker(queues []string) (names, completeNames []string) {
	if n := len(queues); n > 1 && queues[n-1] == continuationMarker {
		return queues[:n-1], queues[:n-2]
	}
	return queues, queues
}

// entry is one element of a section of a file.
type entry struct {
	entryKey
	section string
	text    json.RawMessage
}

// entryRef is a reference from one entry to another.
type entryRef struct{ section, vhost, name string }

// dependencies returns the entries that must be imported with or before e.
func (e *entry) dependencies() []entryRef {
	refs := []entryRef{{"vhosts", "", e.VHost}}
	switch e.section {
	case "users", "vhosts", "global_parameters":
		return nil
	case "permissions", "topic_permissions":
		return append(refs, entryRef{"users", "", e.User})
	case "bindings":
		return append(refs, entryRef{"exchanges", e.VHost, e.Source}, entryRef{e.DestinationType + "s", e.VHost, e.Destination})
	}
	return refs
}

// Split divides a Warren export into pieces of about size bytes, to be imported in order. If vhost is set,
// they contain only what Subset may select for that vhost and those queues.
func Split(file []byte, size int, vhost *string, queues []string) ([]Piece, error) {
	entries, err := readEntries(file)
	if err != nil {
		return nil, err
	}
	s := splitter{pieceBytes: size, entriesByRef: map[entryRef]*entry{}}
	for _, e := range entries {
		s.entriesByRef[entryRef{e.section, e.VHost, e.Name}] = e
	}
	var groups []entryGroup
	switch {
	case vhost != nil && s.entriesByRef[entryRef{"vhosts", "", *vhost}] == nil:
		return nil, fmt.Errorf("it has no vhost '%s'", *vhost)
	case vhost != nil && len(queues) > 0:
		if groups, err = s.groupQueuesWithBindings(entries, *vhost, queues); err != nil {
			return nil, err
		}
	default:
		groups = s.groupPoliciesByVHost(slices.DeleteFunc(entries, func(e *entry) bool {
			return vhost != nil && (e.section != "vhosts" || e.Name != *vhost) && (e.dependencies() == nil || e.VHost != *vhost)
		}))
	}
	return s.packPieces(groups)
}

// readEntries returns the entries of a file in import order.
func readEntries(file []byte) (entries []*entry, err error) {
	var sections map[string]json.RawMessage
	if err := json.Unmarshal(file, &sections); err != nil {
		return nil, err
	}
	var limits []*entry // placed last, because a vhost may have more queues than its limit allows
	for _, section := range []string{"users", "vhosts", "permissions", "topic_permissions", "parameters", "global_parameters", "policies", "exchanges", "queues", "bindings"} {
		var texts []json.RawMessage
		if err := json.Unmarshal(sections[section], &texts); len(sections[section]) > 0 && err != nil {
			return nil, fmt.Errorf("%s: %w", section, err)
		}
		for _, text := range texts {
			e := &entry{section: section, text: text}
			if err := json.Unmarshal(text, &e.entryKey); err != nil {
				return nil, fmt.Errorf("%s: %w", section, err)
			}
			if e.Component == LimitsComponent {
				limits = append(limits, e)
			} else {
				entries = append(entries, e)
			}
		}
	}
	return append(entries, limits...), nil
}

// entryGroup holds entries that must stay in one piece.
type entryGroup struct {
	entries         []*entry
	hasContinuation bool // the next group has more bindings of the same queue
}

type splitter struct {
	pieceBytes   int
	entriesByRef map[entryRef]*entry

	// The piece that is being filled.
	included map[*entry]bool
	sections map[string][]json.RawMessage
	queues   []string
	bytes    int
}

// policyGroupBytesMax bounds the size of a group of policies. It exceeds the size that an import commits
// atomically.
const policyGroupBytesMax = 4 << 20

// groupPoliciesByVHost returns a group for each entry, except that the policies of a vhost share one group. A
// restore can fail between two pieces. If only a lower-priority policy had been restored by then, its limits
// could discard messages.
func (s *splitter) groupPoliciesByVHost(entries []*entry) (groups []entryGroup) {
	type policyGroup struct{ index, bytes int }
	openGroups := map[string]*policyGroup{} // by vhost
	for _, e := range entries {
		if e.section != "policies" && e.Component != PolicyComponent {
			groups = append(groups, entryGroup{entries: []*entry{e}})
			continue
		}
		group := openGroups[e.VHost]
		if group == nil || group.bytes >= min(s.pieceBytes, policyGroupBytesMax) {
			group = &policyGroup{index: len(groups)}
			openGroups[e.VHost], groups = group, append(groups, entryGroup{})
		}
		groups[group.index].entries = append(groups[group.index].entries, e)
		group.bytes += len(e.text)
	}
	return groups
}

// groupQueuesWithBindings keeps each queue together with its bindings, because Subset restores bindings only
// along with a queue that is missing or incomplete. A queue takes several groups only if its bindings fill a
// piece.
func (s *splitter) groupQueuesWithBindings(fileEntries []*entry, vhost string, queues []string) (groups []entryGroup, err error) {
	bindings := map[string][]*entry{}
	for _, e := range fileEntries {
		if e.section == "bindings" && e.DestinationType == "queue" && e.VHost == vhost {
			bindings[e.Destination] = append(bindings[e.Destination], e)
		}
	}
	for _, queue := range queues {
		q := s.entriesByRef[entryRef{"queues", vhost, queue}]
		if q == nil {
			return nil, fmt.Errorf("it has no queue '%s' in vhost '%s'", queue, vhost)
		}
		entries, bytes := []*entry{q}, 0
		for _, e := range bindings[queue] {
			if bytes >= s.pieceBytes {
				groups = append(groups, entryGroup{entries: entries, hasContinuation: true})
				entries, bytes = nil, 0
			}
			entries, bytes = append(entries, e), bytes+len(e.text)
		}
		groups = append(groups, entryGroup{entries: entries})
		delete(bindings, queue) // queues may list the name twice
	}
	return groups, nil
}

func (s *splitter) packPieces(groups []entryGroup) (pieces []Piece, err error) {
	for len(groups) > 0 {
		s.included, s.sections, s.queues, s.bytes = map[*entry]bool{}, map[string][]json.RawMessage{"users": {}}, nil, 0
		for ; len(groups) > 0 && s.bytes < s.pieceBytes; groups = groups[1:] {
			for _, e := range groups[0].entries {
				s.addEntry(e)
			}
			if groups[0].hasContinuation { // a group with a continuation fills the piece
				s.queues = append(s.queues, continuationMarker)
			}
		}
		file, err := json.Marshal(s.sections)
		if err != nil {
			return nil, err
		}
		pieces = append(pieces, Piece{file, s.queues})
	}
	return pieces, nil
}

// addEntry adds an entry and its dependencies to the piece. e is nil for a dependency that is not in the file,
// such as a predeclared exchange.
func (s *splitter) addEntry(e *entry) {
	if e == nil || s.included[e] {
		return
	}
	s.included[e] = true
	for _, n := range e.dependencies() {
		s.addEntry(s.entriesByRef[n])
	}
	s.sections[e.section] = append(s.sections[e.section], e.text)
	s.bytes += len(e.text) + len(",")
	if e.section == "queues" {
		s.queues = append(s.queues, e.Name)
	}
}
