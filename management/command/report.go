package command

import (
	"context"
	"encoding/json"
	"errors"
	"maps"
	"math"
	"slices"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/client"
	"warren/management/column"
	"warren/management/command/output"
	"warren/management/diagnosis"
	"warren/management/timeline"
)

// The exit statuses of doctor, following the convention of monitoring plugins.
const (
	exitWarning  = 1
	exitCritical = 2
)

func diagnosisCommands() []Command {
	return []Command{{
		Name: "doctor", Group: GroupDiagnostics,
		Help: "Find problems in the cluster and its queues, and show what to do",
		Details: "The web UI's overview shows the same findings, and the same largest queues and vhosts. Without --vhost, an administrator's command examines all vhosts. On a node's own " +
			"machine, it also works without a majority.\n" +
			"The exit status is 0 if all is well, 1 if the worst finding is a warning, and 2 if it is critical. Findings that were accepted with accept_finding do not count.",
		Examples:  []string{"doctor", "doctor --vhost billing --formatter json"},
		AllowedTo: VHostUsers,
		Do:        newAction(doctorTask.diagnose), ReadOnly: true,
		Local: printDiagnosis,
	}}
}

// doctorTask runs the diagnosis.
type doctorTask struct {
	*task
	doctor  *diagnosis.Doctor
	history *timeline.Service
}

func (doctorTask) Bind(t *task, n *Node) doctorTask { return doctorTask{t, n.Doctor, n.Timeline} }

// diagnose diagnoses all vhosts if the request names none.
func (t doctorTask) diagnose(ctx context.Context) (api.Reply, error) {
	if t.VHost != "" {
		if err := requireVHost(t.task); err != nil {
			return api.Reply{}, err
		}
	}
	report, err := t.doctor.Examine(ctx, t.view, t.VHost)
	if err != nil {
		return api.Reply{}, err
	}
	return api.Reply{Rows: []api.Row{column.Fields(report)}, Warning: t.describePastIncidents(report.Level)}, nil
}

// describePastIncidents returns "" unless an incident has ended recently.
func (t doctorTask) describePastIncidents(level diagnosis.Level) string {
	listing := t.history.List(t.view, timeline.Query{
		SinceMs:   t.now().Add(-time.Hour).UnixMilli(),
		UntilMs:   math.MaxInt64,
		VHost:     t.VHost,
		Incidents: true,
		Limit:     100,
	})
	if !slices.ContainsFunc(listing.Entries, func(x *timeline.Entry) bool { return x.State != timeline.Ongoing }) {
		return ""
	}

	const hint = " To list them, run: warren ctl timeline --incidents --since 1h"
	if level == diagnosis.OK {
		return "The incidents of the last hour are over." + hint
	}
	return "There were incidents in the last hour." + hint
}

func printDiagnosis(ctx context.Context, l *Line) error {
	req := &api.Request{Verb: l.Command.Name}
	if l.Explicit["vhost"] {
		req.VHost = l.vhost()
	}
	reply, err := l.Call(ctx, req)
	if err != nil {
		return err
	}
	var reports []diagnosis.Report
	if b, err := json.Marshal(reply.Rows); err != nil || json.Unmarshal(b, &reports) != nil || len(reports) != 1 {
		return client.Fail(api.ExitSoftware, "the node's response has no diagnosis")
	}
	var text strings.Builder
	reports[0].Print(&text, output.Printable)
	if reply.Warning != "" {
		text.WriteString("\n" + output.Printable(reply.Warning) + "\n")
	}
	result := output.Result{Text: text.String(), JSON: reply.Rows[0], Columns: []string{"level", "kind", "vhost", "object", "text", "advice", "command"}}
	for _, f := range reports[0].Findings {
		result.Rows = append(result.Rows, api.Row{
			"level": string(f.Level), "kind": string(f.Kind), "vhost": f.VHost, "object": f.Object, "text": f.Text, "advice": f.Advice, "command": f.Command,
		})
	}
	for _, f := range reports[0].Accepted {
		row := api.Row{"level": "accepted", "kind": string(f.Kind), "vhost": f.VHost, "object": f.Object, "text": f.Text, "advice": "", "command": ""}
		if f.Acceptance != nil {
			row["advice"] = f.Acceptance.Describe(output.Printable)
		}
		result.Rows = append(result.Rows, row)
	}
	l.Print.Show(result)
	switch reports[0].Level {
	case diagnosis.OK:
		return nil
	case diagnosis.Warning:
		return &client.Error{Exit: exitWarning, Text: "The diagnosis has warnings."}
	}
	return &client.Error{Exit: exitCritical, Text: "The diagnosis has critical findings."}
}

// reportParts and reportVHostParts return the commands of a report, in rabbitmqctl's order: those for the
// cluster, and those for each vhost.
func reportParts() []string {
	return []string{"status", "cluster_status", "environment", "list_connections", "list_channels", "list_global_parameters", "shovel_status", "federation_status"}
}

func reportVHostParts() []string {
	return []string{"list_queues", "list_exchanges", "list_bindings", "list_permissions", "list_policies", "list_parameters"}
}

// printReport prints the output of many other commands, with all columns. It is for troubleshooting, so a part
// that fails prints its error and the report continues.
func printReport(ctx context.Context, l *Line) error {
	for _, name := range reportParts() {
		if err := l.printReportPart(ctx, name, l.vhost()); err != nil {
			return err
		}
	}
	vhosts, err := l.VHosts(ctx)
	if err != nil {
		return err
	}
	for _, vhost := range vhosts {
		for _, name := range reportVHostParts() {
			if err := l.printReportPart(ctx, name, vhost); err != nil {
				return err
			}
		}
	}
	return nil
}

// printReportPart prints one part. It returns an error only if ctx has ended.
func (l *Line) printReportPart(ctx context.Context, name, vhost string) error {
	l.Print.Message("")
	err := l.subcommand(name, vhost).run(ctx)
	var cliErr *client.Error
	switch {
	case err == nil:
		return nil
	case ctx.Err() != nil:
		return client.Fail(api.ExitUnavailable, "the report did not complete in time: increase --timeout")
	case errors.As(err, &cliErr):
		l.Print.Message(cliErr.Text)
		return nil
	}
	l.Print.Message("Error:\n" + err.Error())
	return nil
}

// subcommand returns a Line for another command, with all columns and the options of l.
func (l *Line) subcommand(name, vhost string) *Line {
	part := *l
	part.Command = Find(name)
	part.Args, part.Options = part.Command.ColumnNames(), maps.Clone(l.Options)
	part.Options["vhost"], part.Options["redact"] = vhost, "true" // reports are shared with others
	part.Explicit = map[string]bool{}
	maps.Copy(part.Explicit, l.Explicit)
	part.Explicit["redact"] = true
	return &part
}
