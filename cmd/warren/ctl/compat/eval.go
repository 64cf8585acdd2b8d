package compat

import (
	"context"
	"regexp"
	"slices"
	"strconv"
	"strings"

	"warren/internal/erlang"
	"warren/internal/textfile"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
	"warren/management/command/output"
)

// expressionBytesMax is the maximum size of the file that eval_file reads.
const expressionBytesMax = 64 << 10

// pluginsDir is where RabbitMQ's packages look for additional plugins. Warren reads nothing there, but Puppet
// needs a path for its fact rabbitmq_plugins_dirs.
const pluginsDir = "/usr/lib/rabbitmq/plugins"

// evalCommands returns the commands with which probes and playbooks evaluate Erlang expressions.
func evalCommands() []command.Command {
	return []command.Command{
		{
			Name: "eval", Group: command.GroupCompat, Args: "<expression>",
			Help: "Evaluate one of the Erlang expressions that probes and provisioning tools use",
			Details: "Warren does not run on Erlang. It recognizes a few calls, such as node(), rabbit:is_running(), rabbit:alarms() and " +
				"rabbit_nodes:list_running(), and supports comparisons and pattern matches on their results. " +
				"It also runs the password check of Puppet's module, rabbit_access_control:check_user_pass_login(USER, PASSWORD). " +
				"For any other expression, the exit code is 69.",
			Examples: []string{"eval 'rabbit:is_running().'"},
			NumArgs:  argCount(1, 1),
			Local:    func(ctx context.Context, l *command.Line) error { return runEval(ctx, l, l.Args[0]) },
		},
		{
			Name: "eval_file", Group: command.GroupCompat, Args: "<path>",
			Help:     "Same as eval, with the expression read from a file",
			Examples: []string{"eval_file probe.erl"},
			NumArgs:  argCount(1, 1),
			Local: func(ctx context.Context, l *command.Line) error {
				b, err := textfile.Read(l.Args[0], expressionBytesMax)
				if err != nil {
					return client.Fail(api.ExitData, "%v", err)
				}
				return runEval(ctx, l, string(b))
			},
		},
	}
}

func runEval(ctx context.Context, l *command.Line, expression string) error {
	value, err := evaluateOnNode(ctx, l, expression)
	if err == nil {
		l.Print.Show(output.Result{Text: value + "\n", JSON: api.Row{"result": "ok", "value": value}})
	}
	return err
}

func evaluateOnNode(ctx context.Context, l *command.Line, expression string) (string, error) {
	if check, ok := parsePasswordCheck(expression); ok {
		return check.run(ctx, l)
	}
	s, err := l.FetchNodeStatus(ctx)
	if err != nil {
		return "", err
	}
	return evaluate(expression, knownCalls(s))
}

// These functions format values as Erlang prints them.

func atom(name string) string    { return (&erlang.Term{Kind: erlang.Atom, Text: name}).String() }
func quoted(text string) string  { return (&erlang.Term{Kind: erlang.String, Text: text}).String() }
func binary(text string) string  { return "<<" + quoted(text) + ">>" }
func list(parts []string) string { return "[" + strings.Join(parts, ",") + "]" }

// knownCalls returns the values of the known calls, as Erlang prints them.
func knownCalls(s *command.NodeStatus) map[string]string {
	var members, running, others, alarms, listeners []string
	draining := false
	for _, m := range s.Members {
		members = append(members, atom(m.Name))
		if m.Alive {
			running = append(running, atom(m.Name))
		}
		if m.ID == s.NodeID {
			draining = m.Resting
		} else if m.Alive {
			others = append(others, atom(m.Name))
		}
		if m.Alarm != "" {
			alarms = append(alarms, "{{resource_limit,"+m.AlarmResource()+","+atom(m.Name)+"},[]}")
		}
	}
	for _, x := range s.Listeners {
		listeners = append(listeners, "{listener,"+atom(s.Node)+","+atom(x.Protocol)+","+strconv.Itoa(x.Port)+"}")
	}
	calls := map[string]string{}
	for _, c := range []struct{ calls, value string }{
		{"node()", atom(s.Node)},
		{"nodes()", list(others)},
		{"rabbit:is_running() rabbit:is_running(node()) rabbit:is_booted() rabbit:is_booted(node())", strconv.FormatBool(s.NotReady == "")},
		{"rabbit:is_serving() rabbit:is_serving(node())", strconv.FormatBool(s.NotReady == "" && !draining && !s.Standby.IsPassive())},
		{"rabbit_maintenance:is_being_drained_local_read(node())", strconv.FormatBool(draining)},
		{"rabbit:alarms() rabbit_alarm:get_alarms()", list(alarms)},
		{"rabbit_networking:active_listeners()", list(listeners)},
		{"rabbit_nodes:list_members() rabbit_nodes:all() rabbit_mnesia:cluster_nodes(all)", list(members)},
		{"rabbit_nodes:list_running() rabbit_nodes:all_running() rabbit_mnesia:cluster_nodes(running)", list(running)},
		{"rabbit_nodes:cluster_name()", binary(s.Cluster)},
		{"rabbit_misc:version()", quoted(api.RabbitMQVersion)},
		{"rabbit_mnesia:is_clustered() rabbit_db_cluster:is_clustered()", strconv.FormatBool(len(members) > 1)},
		{"rabbit_mnesia:node_type() rabbit_db_cluster:node_type()", "disc"},
		{"application:get_env(rabbit,plugins_dir)", "{ok," + quoted(pluginsDir) + "}"},
	} {
		for _, call := range strings.Fields(c.calls) {
			calls[call] = c.value
		}
	}
	return calls
}

// tokenPattern matches what evaluate replaces: a call whose arguments are atoms or node(), or an operator.
var tokenPattern = regexp.MustCompile(`[a-z][\w:]*\(\s*([\w\s,]*|node\(\))\s*\)|=:=|=/=|/=|==|=`)

// unsupportedPattern matches variables, and the quotes and comments that could hide a token.
var unsupportedPattern = regexp.MustCompile(`["'%]|\b[A-Z_]`)

// evaluate returns the value of the last of a sequence of expressions. An expression is a term, which
// may contain known calls, or a comparison or match of two such terms.
func evaluate(expression string, calls map[string]string) (string, error) {
	errUnsupported := client.Fail(api.ExitUnavailable, "Warren does not run on Erlang, and evaluates only a few calls, such as node(), rabbit:is_running() and "+
		"rabbit_nodes:list_running(). Use 'help' to find a command for this, or the HTTP API.")
	if unsupportedPattern.MatchString(expression) {
		return "", errUnsupported
	}
	// Calls and operators become quoted atoms, so that the sequence reads as a list of terms.
	terms := tokenPattern.ReplaceAllStringFunc(strings.TrimSuffix(strings.TrimSpace(expression), "."), func(match string) string {
		if strings.HasSuffix(match, ")") {
			return "'" + strings.Join(strings.Fields(match), "") + "'"
		}
		return ",'" + match + "',"
	})
	sequence, err := erlang.Parse("[" + terms + "]")
	if err != nil || len(sequence.Parts) == 0 {
		return "", errUnsupported
	}
	values, ok := formatTerms(sequence.Parts, calls)
	if !ok {
		return "", errUnsupported
	}
	last := ""
	for len(values) > 0 {
		last, values = values[0], values[1:]
		if isOperator(last) {
			return "", errUnsupported
		}
		if len(values) < 2 || !isOperator(values[0]) {
			continue
		}
		operator, right := values[0], values[1]
		values = values[2:]
		if operator != "'='" {
			last = strconv.FormatBool((last == right) != strings.Contains(operator, "/"))
		} else if last != right {
			return "", client.Fail(api.ExitSoftware, "{badmatch,%s}", right)
		}
	}
	return last, nil
}

func isOperator(value string) bool { return strings.HasSuffix(value, "='") }

// formatTerms formats terms, replacing each call by its value. It returns false if a call is unknown.
func formatTerms(terms []erlang.Term, calls map[string]string) (values []string, ok bool) {
	for _, t := range terms {
		parts, ok := formatTerms(t.Parts, calls)
		value := t.String()
		switch {
		case t.Kind == erlang.List:
			value = list(parts)
		case t.Kind == erlang.Tuple:
			value = "{" + strings.Join(parts, ",") + "}"
		case strings.HasSuffix(t.Text, ")"):
			value, ok = calls[t.Text]
		case t.Kind != erlang.Atom && t.Kind != erlang.Number:
			ok = false
		}
		if !ok || slices.ContainsFunc(parts, isOperator) {
			return nil, false
		}
		values = append(values, value)
	}
	return values, true
}
