package compat

import (
	"context"
	"errors"
	"fmt"
	"regexp"

	"warren/internal/erlang"
	"warren/management/api"
	"warren/management/client"
	"warren/management/command"
)

// passwordCheck is the Erlang call with which Puppet decides whether to change a user's password.
type passwordCheck struct{ user, password string }

const (
	stringPattern = `"(?:[^"\\]|\\.)*"`
	// binaryPattern matches a binary, and captures either its literal or the string that it is made of.
	binaryPattern = `\s*(?:(<<\s*` + stringPattern + `(?:/utf8)?\s*>>)|list_to_binary\(\s*(` + stringPattern + `)\s*\))\s*`
)

// passwordCheckPattern matches the call of current modules, and that of older ones.
var passwordCheckPattern = regexp.MustCompile(fmt.Sprintf(`(?s)^\s*(?:`+
	`rabbit_access_control:check_user_pass_login\(%[1]s,%[1]s\)|`+
	`rabbit_(?:access_control|auth_backend_internal):check_user_login\(%[1]s,\s*\[\s*\{\s*password\s*,%[1]s\}\s*\]\s*\)`+
	`)\s*\.?\s*$`, binaryPattern))

// parsePasswordCheck reports false if the expression is anything but one such call.
func parsePasswordCheck(expression string) (passwordCheck, bool) {
	match := passwordCheckPattern.FindStringSubmatch(expression)
	if match == nil {
		return passwordCheck{}, false
	}
	var args []string
	for _, literal := range match[1:] {
		if literal == "" { // a group of another alternative
			continue
		}
		term, err := erlang.Parse(literal)
		if err != nil {
			return passwordCheck{}, false
		}
		args = append(args, term.Text)
	}
	return passwordCheck{user: args[0], password: args[1]}, true
}

// run returns the call's value. As in RabbitMQ, a wrong password is a value and not an error.
func (c passwordCheck) run(ctx context.Context, l *command.Line) (string, error) {
	reply, err := l.Call(ctx, &api.Request{Verb: "authenticate_user", VHost: l.Options["vhost"], Args: []string{c.user, c.password}})
	var refusal *client.Error
	if errors.As(err, &refusal) && refusal.Exit == api.ExitData {
		return fmt.Sprintf(`{refused,%s,"user '~ts' - invalid credentials",[%[1]s]}`, binary(c.user)), nil
	}
	if err != nil {
		return "", err
	}
	var tags []string
	for _, row := range reply.Rows {
		names, _ := row["tags"].([]any)
		for _, name := range names {
			tags = append(tags, atom(fmt.Sprint(name)))
		}
	}
	return fmt.Sprintf("{ok,{user,%s,%s,[]}}", binary(c.user), list(tags)), nil
}
