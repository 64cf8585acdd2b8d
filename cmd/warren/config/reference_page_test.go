package config

import (
	"cmp"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"
	"testing"

	"warren/internal/doctest"
	"warren/node/plugins"
	"warren/node/settings"
)

func TestReferenceIsCurrent(t *testing.T) {
	doctest.Generated(t, "docs/reference/configuration.md", referencePage())
}

func allRows() []settings.Row { return settings.NewReader(&settings.Config{}).Rows }

func documentedRows() []settings.Row {
	return slices.DeleteFunc(allRows(), func(row settings.Row) bool { return row.Text == "" })
}

// entryDoc is a row of the reference page: a key, or several keys with the same description.
type entryDoc struct {
	keys []string
	settings.Row
}

// entryDocs returns the entries in alphabetical order.
func entryDocs() (all []entryDoc) {
	for _, row := range documentedRows() {
		i := slices.IndexFunc(all, func(e entryDoc) bool { return e.Topic == row.Topic && e.Text == row.Text })
		if i < 0 {
			i, all = len(all), append(all, entryDoc{Row: row})
		}
		all[i].keys = append(all[i].keys, row.Key)
	}
	slices.SortFunc(all, func(a, b entryDoc) int { return cmp.Compare(a.Key, b.Key) })
	return all
}

type section struct{ topic, intro string }

func sections() []section {
	return []section{
		{"Node and listeners", "An address is `host:port`, `:port` or a port number."},
		{"Cluster", "See [Clustering](../operate/clustering.md) and [The cluster secret](../security/cluster-secret.md)."},
		{"Cluster formation", "The `cluster_formation` keys name hosts without ports, so all nodes must use the same cluster port. For several nodes on one host, use `cluster.join`. " +
			"A node that is already a member stays in its cluster, regardless of these keys."},
		{"Clients", "A value outside the supported range, such as `frame_max = 4096`, is replaced by the nearest supported value, with a warning."},
		{"AMQP 1.0", "AMQP 1.0 shares its ports, `frame_max`, `initial_frame_max` and `heartbeat` with AMQP 0-9-1."},
		{"Stream protocol", "The [stream protocol](../develop/stream-protocol.md) has no port unless one is configured, or `enabled_plugins` lists `rabbitmq_stream`. " +
			"If that file exists and omits the plugin, only the flag and the variable open a port. Without a port, these keys are ignored."},
		{"STOMP", "STOMP has no port unless one is configured, or `enabled_plugins` lists `rabbitmq_stomp` or `rabbitmq_web_stomp`. " +
			"If there is such a list and it omits both, the files open no port, as in RabbitMQ. A flag or a variable always opens one. " +
			"Without a port, these keys are ignored. The options also apply to STOMP over WebSocket."},
		{"MQTT", "[MQTT](../develop/mqtt.md) gets its ports as [STOMP](#stomp) does, with the plugins `rabbitmq_mqtt` and `rabbitmq_web_mqtt`. " +
			"Unless a flag or a variable names a port, the node starts despite an error, with a warning: an invalid key turns MQTT off, and a port that cannot be opened stays closed."},
		{"WebSocket", "`web_stomp` and `web_mqtt` configure STOMP and MQTT over WebSocket. As for [STOMP](#stomp), their keys open no port if `enabled_plugins` omits `rabbitmq_web_stomp` or `rabbitmq_web_mqtt`. " +
			"`web_amqp` configures AMQP 0-9-1 over WebSocket, and does not depend on a plugin. The options under `ssl` are in [TLS](#tls)."},
		{"Memory and disk", "A size has a decimal unit, such as `2GB` or `2G`, or a binary unit, such as `2GiB` or `2Gi`. " +
			"A reload discards thresholds that were set with `warren ctl set_vm_memory_high_watermark` or `set_disk_free_limit`."},
		{"Logging", "An invalid format, stream, rotation setting, file level or category level is ignored with a warning."},
		{"HTTP", "Set the same values on all nodes. The public port (`management.public.listen`) uses the limits under `management.tcp`. " +
			"An invalid path, origin, limit or timeout is ignored with a warning. " +
			"The web UI always sends its own content security policy, `nosniff` and `no-referrer`. See also [Reverse proxies](../operate/proxies.md)."},
		{"TLS", "`ssl_options` configures AMQP, MQTT, STOMP and the stream protocol, `management.ssl` the management port, `prometheus.ssl` the metrics port, and `web_stomp.ssl`, `web_mqtt.ssl` and `web_amqp.ssl` the WebSocket ports. They share no settings except the default certificate. " +
			"All files are in PEM format. Changing a path needs a restart, but a running node picks up new contents of the files. See [TLS](../security/tls.md)."},
		{"Users and passwords", "Each node applies its own password settings, so set the same values on all nodes. See [Access control](../security/access-control.md)."},
		{"Authentication backends", "AMQP and HTTP logins use the same backends. Set the same values on all nodes. See [LDAP and HTTP backends](../security/backends.md)."},
		{"LDAP", "These keys apply if `auth_backends` or `auth_cache.cached_backend` names `ldap`."},
		{"HTTP backend", "These keys apply if `auth_backends` or `auth_cache.cached_backend` names `http`."},
		{"OAuth 2", "These keys apply if `auth_backends` names `oauth2`. URLs must use HTTPS, except on the node's own machine. " +
			"`resource_servers.NAME` configures an additional audience, which inherits the top-level settings. `oauth_providers.NAME` configures an additional provider. " +
			"See [OAuth 2](../security/oauth2.md)."},
		{"Links", "These keys limit [shovels, federation and migrations](../operate/links.md). Any node can run a link, so set the same values on all nodes. " +
			"A URI's query overrides `amqp_client.ssl_options`, or `amqp10_client.ssl_options` for AMQP 1.0. An unsupported option there, such as `crl_check`, stops the links that use TLS."},
		{"Warm standby", "Set the same values on all nodes of a new cluster. An existing cluster needs `warren ctl standby follow` instead."},
		{"Definitions", "Give all nodes the same files. A node does not accept clients until its import has finished, and does not start if a file has an error."},
		{"Defaults for new vhosts", "These keys apply to the default vhost, and to vhosts that are added or imported later. " +
			"The node that receives the request uses its own values, so set the same values on all nodes."},
	}
}

const pageIntro = `# Configuration reference

This page lists all configuration keys, flags and environment variables of ~warren server~. Flags override environment variables, which override files.
[Configuration](../operate/configuration.md) explains the file syntax, the order of the files, and reloading.

In a key, ~NAME~, ~ID~ and ~TAG~ stand for a name that you choose, and ~N~ for the number of a list entry. A key's flag and variables are listed below the key.

| Takes effect | Meaning |
|---|---|
| reload | Immediately after a reload (~SIGHUP~). |
| new connections | After a reload, for the connections that are opened later. |
| restart | When the node restarts. |
| bootstrap | Once, when a new cluster is bootstrapped. The values of the first leader apply. Any initial node can be that leader, so set the same values on all. |
| new vhosts | After a restart, for the vhosts that are created later. Existing vhosts do not change. |

`

type markdownPage struct{ strings.Builder }

func (p *markdownPage) writeParagraph(s string) { p.WriteString(s + "\n\n") }

func (p *markdownPage) writeTable(header string, rows [][]string) {
	fmt.Fprintf(p, "| %s |\n|%s\n", header, strings.Repeat("---|", 1+strings.Count(header, "|")))
	for _, row := range rows {
		fmt.Fprintf(p, "| %s |\n", strings.Join(row, " | "))
	}
	p.WriteString("\n")
}

// formatCode formats words as code, and joins them.
func formatCode(words []string, separator string) string {
	return "`" + strings.Join(words, "`"+separator+"`") + "`"
}

// keyInText matches a key or command, with an optional value, in the plain text of an error or a warning.
var keyInText = regexp.MustCompile(`\b[a-z][a-z0-9]*([._][a-z0-9]+)+( = \w+)?|\bcacertfile\b`)

// formatSentence turns the text of an error or a warning into Markdown.
func formatSentence(text string) string {
	text = keyInText.ReplaceAllString(text, "`$0`")
	return strings.ToUpper(text[:1]) + text[1:] + "."
}

func headingLink(heading string) string {
	return "[" + heading + "](#" + strings.NewReplacer(" ", "-", ".", "").Replace(strings.ToLower(heading)) + ")"
}

func referencePage() string {
	var p markdownPage
	p.WriteString(doctest.Header("node/settings (the rows of the keys) and cmd/warren/config/reference_*_test.go") + strings.ReplaceAll(pageIntro, "~", "`"))
	var contents []string
	for _, s := range sections() {
		contents = append(contents, headingLink(s.topic))
	}
	p.writeParagraph(strings.Join(append(contents, headingLink("Environment variables"), headingLink("Plugins"), headingLink("Refused settings"), headingLink("Ignored keys")), " · "))
	for _, s := range sections() {
		p.writeParagraph("## " + s.topic)
		p.writeParagraph(s.intro)
		var rows [][]string
		for _, e := range entryDocs() {
			if e.Topic == s.topic {
				rows = append(rows, e.cells())
			}
		}
		p.writeTable("Key | Default | Takes effect | Description", rows)
	}
	p.writeVariables()
	p.writePlugins()
	p.writeRefusedSettings()
	p.writeIgnoredKeys()
	return strings.TrimSuffix(p.String(), "\n")
}

func (e *entryDoc) cells() []string {
	names, text, defaultText := slices.Clone(e.keys), e.Text, cmp.Or(e.Unset, "not set")
	if e.Flag != "" {
		names = append(names, "--"+e.Flag)
	}
	if e.Aliases != "" {
		text += " Also accepted as " + formatCode(strings.Fields(e.Aliases), " or ") + "."
	}
	if e.Default != "" {
		defaultText = "`" + e.Default + "`"
	} else if !slices.Contains([]string{"", "true", "false", "none", "s3cret"}, e.Example) {
		text += " Example: `" + e.Example + "`."
	}
	effect := map[settings.Effect]string{
		settings.AtRestart: "restart", settings.OnReload: "reload", settings.ForNewConnections: "new connections",
		settings.AtBootstrap: "bootstrap", settings.UntilBootstrap: "bootstrap", settings.ForNewVHosts: "new vhosts",
	}[e.Effect]
	return []string{formatCode(append(names, strings.Fields(e.Env)...), "<br>"), defaultText, effect, text}
}

func (p *markdownPage) writeVariables() {
	p.writeParagraph("## Environment variables")
	p.writeParagraph("An empty variable is treated as not set. The variables of `warren ctl` are in the [command reference](cli.md).")
	for _, group := range variableDocs() {
		p.writeParagraph("### " + group.heading)
		p.writeParagraph(group.intro)
		var rows [][]string
		for _, v := range group.rows {
			rows = append(rows, []string{formatCode(strings.Fields(v[0]), "<br>"), v[1]})
		}
		p.writeTable("Variable | Description", rows)
	}
	p.writeParagraph("### Values in files")
	p.writeParagraph("Each of these variables has a second form with the suffix `_FILE`, which names a file that contains the value. " +
		"That form takes precedence. A missing or empty file is an error.")
	p.writeParagraph(formatCode(fileVariables, ", "))
	p.writeParagraph("### rabbitmq-env.conf")
	p.writeParagraph("This file can set the following variables, with or without the prefix `RABBITMQ_`. " +
		"It is not run by a shell, so it may contain only `NAME=value` lines, comments, `ulimit` and `umask`.")
	p.writeParagraph(formatCode(envFileVariables, ", "))
}

func (p *markdownPage) writePlugins() {
	p.writeParagraph("## Plugins")
	p.writeParagraph("Warren loads no Erlang plugins. The following features are built in. Most of them are active even if `enabled_plugins` does not list them. " +
		"Any other plugin in that file causes a warning that names the missing feature, except `rabbitmq_trust_store`, which is [refused](#refused-settings).")
	var rows [][]string
	for _, b := range plugins.BuiltIn() {
		rows = append(rows, []string{"`" + b.Name + "`", b.Description, map[bool]string{true: "always", false: "if listed"}[b.AlwaysRuns()]})
	}
	p.writeTable("Plugin | Feature | Active", rows)
	p.writeParagraph("`rabbitmq-plugins`, a link to the `warren` binary, edits the `enabled_plugins` of the running local node, which applies the change at once. " +
		"With `--offline`, or if no node runs, it only edits the file: `/etc/warren/enabled_plugins`, unless a variable names that file or a configuration file.")
	p.writeTable("Command | Effect", [][]string{
		{"`list [-E] [-e] [-m] [-v] [--formatter json] [PATTERN]`", "Lists the built-in plugins. `E` marks a plugin in the file, `e` a dependency of one, and `*` an active plugin. Without a file, all active plugins are marked `E`."},
		{"`enable`, `set`, `disable`", "Edit the file, and open or close the ports that a restart would. If a port is in use, nothing changes. A plugin that is not built in is an error, or a warning with `--offline`. A read-only file is an error only if the change would have an effect."},
		{"`is_enabled PLUGIN...`", "Exits with status 69 unless each plugin is built in and marked `E` or `e`. On a running node, a plugin that is active only if listed must be marked `*` instead."},
		{"`directories`", "Prints the path of the file."},
	})
}

func (p *markdownPage) writeRefusedSettings() {
	p.writeParagraph("## Refused settings")
	p.writeParagraph("Warren never ignores a setting that restricts access. If it cannot enforce such a setting, the node does not start, and `warren server --check` fails.")
	var rows [][]string
	var alwaysAccepted []string
	for _, r := range restrictions() {
		switch r.allowed {
		case "true false":
			alwaysAccepted = append(alwaysAccepted, strings.Fields(r.keys)...)
		case "":
			rows = append(rows, []string{formatCode(strings.Fields(r.keys), "<br>"), formatSentence(r.advice)})
		default:
			rows = append(rows, []string{formatCode(strings.Fields(r.keys), "<br>") + "<br>with any value but `" + r.allowed + "`", formatSentence(r.advice)})
		}
	}
	for _, r := range refusalDocs() {
		rows = append(rows, []string{r.setting, r.advice})
	}
	p.writeTable("Setting | What to do", rows)
	p.writeParagraph("The following keys are accepted with any Boolean value. Warren has no API reference page. " +
		"It always refuses tokens that do not expire, and always uses HTTPS for a remote identity provider.")
	p.writeParagraph(formatCode(alwaysAccepted, ", "))
}

func (p *markdownPage) writeIgnoredKeys() {
	p.writeParagraph("## Ignored keys")
	p.writeParagraph("These keys of RabbitMQ 4.4 tune its internals or configure features that Warren does not have. The node starts and lists them in one warning. " +
		"`*` stands for one part of a key, and `**` for all remaining parts. The keys in the tables above are not ignored, even if they match a pattern.")
	groups := map[string][]string{}
	for _, key := range documentedIgnoredKeys() {
		group, _, _ := strings.Cut(key, ".")
		if !slices.Contains(strings.Fields("log management prometheus raft tcp_listen_options auth_oauth2 stream stomp web_stomp mqtt web_mqtt"), group) {
			group = "other"
		}
		groups[group] = append(groups[group], strings.TrimPrefix(key, group+"."))
	}
	rows := [][]string{{"(no prefix)", formatCode(groups["other"], ", ")}}
	delete(groups, "other")
	for _, group := range slices.Sorted(maps.Keys(groups)) {
		rows = append(rows, []string{"`" + group + ".`", formatCode(groups[group], ", ")})
	}
	rows = append(rows, []string{"any prefix of TLS options", formatCode(ignoredTLSOptions(), ", ")})
	p.writeTable("Prefix | Keys", rows)
	p.writeParagraph("An unknown key under " + formatCode(lenientPrefixes, ", ") + " is also ignored, unless it resembles a known key, disables something, " +
		"or contains a word about access, such as `auth`, `ssl` or `ip`.")
	p.writeParagraph("Some ignored keys cause an additional warning, because Warren behaves differently from what they request:")
	rows = nil
	for _, c := range ignoredKeyWarnings() {
		rows = append(rows, []string{formatCode(strings.Fields(c.keys), "<br>"), formatSentence(c.text)})
	}
	p.writeTable("Key | Warren's behavior", rows)
}

// documentedIgnoredKeys returns the patterns of the ignored keys in alphabetical order, without the TLS options.
func documentedIgnoredKeys() []string {
	all := slices.Clone(ignoredKeys)
	for _, key := range settings.IgnoredOAuthOptions {
		all = append(all, "auth_oauth2."+key)
	}
	slices.Sort(all)
	return all
}

// ignoredTLSOptions returns the ignored TLS options, except those that the HTTP ports honour.
func ignoredTLSOptions() []string {
	isRead := func(name string) bool { return settings.IsPortOption(name) || name == "crl_sources" }
	return slices.Sorted(slices.Values(slices.DeleteFunc(slices.Clone(settings.IgnoredTLSOptions), isRead)))
}
