package settings

import (
	"reflect"
	"regexp"
	"slices"
	"strings"
	"unicode"

	"warren/internal/safetext"
	"warren/management/api"
)

// Row defines one configuration key.
type Row struct {
	// Key is the same as in RabbitMQ if the meaning is the same. An uppercase part, such as NAME or N, is a
	// placeholder for a name that the operator chooses.
	Key string
	// Aliases lists alternative keys and Env lists environment variables, separated by spaces. The last
	// variable wins.
	Aliases, Env string
	Flag, Help   string
	// Value binds the key to its field.
	Value value
	// Lenient turns an invalid value into a warning.
	Lenient bool
	Effect  Effect
	// Default is the default value. If the default is computed instead, Unset describes it in Markdown.
	Default, Unset string
	// Example is a valid value other than the default. The tests apply it to check the row.
	Example string
	// Text is the description in docs/reference/configuration.md, under the heading Topic.
	Text, Topic string

	beforeSet func() // runs when a file sets the key
}

// Effect specifies when a change to a key takes effect.
type Effect int

// Values of Effect.
const (
	AtRestart Effect = iota
	OnReload
	ForNewConnections
	AtBootstrap
	UntilBootstrap // a reload applies it while the node waits for its cluster to be bootstrapped
	ForNewVHosts
)

// table returns all rows. A key is handled by the first row that matches it.
func (r *Reader) table() []Row {
	c, all := r.config, make([]Row, 0, 512)
	add := func(topic string, rows []Row) {
		for _, row := range rows {
			row.Topic = topic
			all = append(all, row)
		}
	}
	add("Node and listeners", r.nodeRows(c))
	add("HTTP", r.httpRows(c))
	add("AMQP 1.0", amqp10Rows(&c.AMQP10))
	add("Stream protocol", r.streamRows(c))
	add("STOMP", r.stompRows(c))
	add("MQTT", r.mqttRows(c))
	add("WebSocket", r.webSocketRows(c))
	add("WebSocket", r.webMQTTRows(&c.WebMQTT))
	add("TLS", r.tlsRows(c))
	add("Cluster", clusterRows(c))
	add("Cluster formation", r.formationRows(c))
	add("Cluster", secretRows(c))
	add("Clients", clientRows(c))
	add("Memory and disk", memoryRows(c))
	add("Users and passwords", r.userRows(c))
	add("Users and passwords", anonymousRows(&c.Anonymous))
	add("Authentication backends", r.backendRows(c))
	add("LDAP", r.ldapRows(&c.LDAPLogins))
	add("HTTP backend", r.httpBackendRows(&c.HTTPLogins))
	add("OAuth 2", r.oauthRows(&c.OAuth))
	add("Links", linkRows(&c.Links))
	add("Links", r.linkTLSRows(c.amqp091Client()))
	add("Links", r.linkTLSRows(c.amqp10Client()))
	add("Warm standby", standbyRows(&c.Standby))
	add("Definitions", definitionRows(c))
	add("Defaults for new vhosts", vhostRows(&c.NewVHosts))
	add("Logging", logRows(c))
	add("Logging", eventRows(c))
	return all
}

// applyDefaults sets each field that does not have its default yet.
func applyDefaults(rows []Row) {
	for _, row := range rows {
		if v := row.Value; row.Default != "" && v.accepts == nil && len(v.lines) == 1 && v.lines[0].Value != row.Default {
			_ = v.set(nil, row.Default) // a test parses every default
		}
	}
}

// Reload copies the settings that can change while a node runs.
func (c *Config) Reload(next *Config) {
	c.Restrictions.MetricNamesLogin = next.Restrictions.MetricNamesLogin // it has no row: the absence of a key sets it

	nextRows := NewReader(next).Rows
	for i, row := range NewReader(c).Rows {
		if row.Value.field != nil && slices.Contains([]Effect{OnReload, ForNewConnections, UntilBootstrap}, row.Effect) {
			reflect.ValueOf(row.Value.field).Elem().Set(reflect.ValueOf(nextRows[i].Value.field).Elem())
		}
	}
}

// maskedValue replaces a secret in output. It is too short to be a cluster secret, so a node configured with it
// does not start.
const maskedValue = "********"

// urlKey matches the keys whose values are URLs, even if their scheme is missing.
var urlKey = regexp.MustCompile(`(_path|_uri|_url|_endpoint|issuer|proxy)$`)

// Environment returns the settings with their secrets masked.
func (c *Config) Environment() []api.Setting { return c.formatSettings(maskLine) }

// MaskedLabels returns the Labels as Environment has them.
func (c *Config) MaskedLabels() (labels []api.Setting) {
	for _, s := range c.Labels {
		labels = append(labels, api.Setting{Key: s.Key, Value: maskLine(line{Setting: s})})
	}
	return labels
}

// Unmasked returns the settings with their secrets, for comparisons.
func (c *Config) Unmasked() []api.Setting {
	return c.formatSettings(func(l line) string { return l.Value })
}

func (c *Config) formatSettings(format func(line) string) (settings []api.Setting) {
	for _, l := range linesOf("", NewReader(c).Rows) {
		if !l.hidden {
			settings = append(settings, api.Setting{Key: l.Key, Value: format(l)})
		}
	}
	return settings
}

func maskLine(l line) string {
	_, parameter, isParameter := strings.Cut(l.Key, "_params.")
	switch {
	case l.secret || isParameter && safetext.IsSecretParameter(parameter):
		return maskedValue
	case strings.Contains(l.Value, "://") || urlKey.MatchString(l.Key):
		return safetext.URL(l.Value)
	}
	return l.Value
}

// linesOf returns the current settings of rows, with complete keys.
func linesOf(prefix string, rows []Row) (lines []line) {
	for i := range rows {
		stem, _, _ := cutPlaceholder(rows[i].Key)
		for _, l := range rows[i].Value.lines {
			l.Key = prefix + stem + l.Key
			lines = append(lines, l)
		}
	}
	return lines
}

// cutPlaceholder splits a row's key around its first placeholder.
func cutPlaceholder(key string) (before, after string, found bool) {
	for i := range len(key) {
		if 'A' <= key[i] && key[i] <= 'Z' {
			return key[:i], strings.TrimLeftFunc(key[i:], unicode.IsUpper), true
		}
	}
	return key, "", false
}

func withPrefix(prefix string, rows []Row) []Row {
	for i := range rows {
		rows[i].Key = prefix + rows[i].Key
		aliases := strings.Fields(rows[i].Aliases)
		for j := range aliases {
			aliases[j] = prefix + aliases[j]
		}
		rows[i].Aliases = strings.Join(aliases, " ")
	}
	return rows
}

// printIf omits rows from the printed settings unless a condition holds.
func printIf(condition bool, rows []Row) []Row {
	for i := range rows {
		rows[i].Value = rows[i].Value.printWhen(condition)
	}
	return rows
}

func markLenient(rows []Row) []Row {
	for i := range rows {
		rows[i].Lenient = true
	}
	return rows
}

// collection describes a slice whose elements have several keys, such as default_users.NAME.password.
type collection[T any] struct {
	elements []T
	nameOf   func(index int) string // for printing
	accepts  func(name string) bool
	find     func(name string) *T // creates a missing element
	rows     func(*T) []Row
}

// rowsWithPrefix returns the rows of all elements. The prefix has a placeholder for an element's name.
func (c collection[T]) rowsWithPrefix(prefix string) []Row {
	all := withPrefix(prefix, c.rows(new(T)))
	for i := range all {
		all[i].Value = value{
			accepts: append([]func(string) bool{c.accepts}, all[i].Value.accepts...),
			set:     func(names []string, text string) error { return c.rows(c.find(names[0]))[i].Value.set(names[1:], text) },
		}
	}
	for i := range c.elements { // the first row prints all keys, so that those of an element stay together
		all[0].Value.lines = append(all[0].Value.lines, linesOf(c.nameOf(i)+".", c.rows(&c.elements[i]))...)
	}
	return all
}

// firstElementRows returns the rows of a slice's first element. Setting any of their keys first calls create.
func firstElementRows[T any](elements *[]T, create func(), rows func(*T) []Row) []Row {
	all := rows(new(T))
	if len(*elements) > 0 {
		all = rows(&(*elements)[0])
	}
	for i := range all {
		all[i].Value.set = func(names []string, text string) error {
			create()
			return rows(&(*elements)[0])[i].Value.set(names, text)
		}
	}
	return all
}
