package command

import (
	"context"
	"encoding/json"
	"fmt"
	"io"
	"net/url"
	"os"
	"slices"
	"strings"

	"warren/internal/textfile"
	"warren/management/api"
	"warren/management/backup"
	"warren/management/client"
	"warren/management/definitions"
	"warren/mq"
)

func definitionCommands() []Command {
	return []Command{
		{
			Name: "export_definitions", Group: GroupBackup, Args: "<path>",
			Help: "Export the cluster's definitions as JSON",
			Details: "Definitions are users, permissions, vhosts, policies, links, exchanges, queues and bindings, but not messages. RabbitMQ can import " +
				"the file. It contains the passwords in the URIs of links. <path> is a file, or - for standard output.\n" +
				"The export always covers all vhosts, even with --vhost. To export one vhost, use GET /api/definitions/VHOST of the HTTP API.",
			Examples: []string{"export_definitions definitions.json", "export_definitions - > definitions.json"},
			NumArgs:  Count{1, 1}, WritesFile: true,
			Options: []Option{formatOption()},
			Do:      newAction((*task).exportDefinitions), NumSentArgs: &Count{}, WithoutMajority: true,
			Banner: bannerf(`Exporting definitions in JSON to a file at "%s" ...`, bannerArg(0)),
			Local:  exportDefinitionsFile,
		},
		{
			Name: "import_definitions", Group: GroupBackup, Args: "[<path>]",
			Help: "Import definitions exported by Warren or RabbitMQ",
			Details: "Without <path>, or with -, the definitions are read from standard input. Entries that do not name a vhost are imported into " +
				"the vhost given by --vhost. Without that option, the export of one vhost goes into the vhost that it came from.\n" +
				"An existing exchange stays as it is, and so does a queue unless you add --update. The command names those that differ from the file. " +
				"If the file asks for a change that a queue does not allow, nothing is imported. " +
				"If a node fails meanwhile, the import can stop halfway. It then lists the queues that it has changed, and repeating it does the rest.",
			Examples: []string{"import_definitions definitions.json", "import_definitions --update --dry-run definitions.json"},
			NumArgs:  Count{0, 1},
			Options: []Option{
				{Name: "dry-run", Default: false, Help: "Show the planned changes, and the messages that they would remove, without applying them"},
				{Name: "update", Default: false, Seconds: moveQueueTimeoutSeconds, Help: "Also change the existing queues that differ from the file, as change_queue does"},
				{Name: "no-links", Default: false, Help: "Skip shovels and federation upstreams, which start consuming at once"}, formatOption(),
				boundOption(), permanentOption(),
			},
			Do: newAction(changeTask.importDefinitions), NumSentArgs: &Count{1, 1},
			LongRunning: true,
			Banner:      importBanner,
			Local:       importDefinitionsFile,
		},
		{
			Name: "hash_password", Group: GroupUsers, Args: "[<password>]",
			Help:     "Hash a password for a definitions file",
			Details:  "Without <password>, the password is read from standard input. This command needs no running node.",
			Examples: []string{"hash_password < password.txt", "hash_password --hashing-algorithm sha512 s3cret"},
			NumArgs:  Count{0, 1}, Password: 1,
			Options: []Option{{Name: "hashing-algorithm", Value: "sha256|sha512|pbkdf2_sha256|md5", Help: "Hash algorithm (default sha256)"}},
			Local:   hashPassword,
		},
	}
}

// definitionsBytesMax limits a definitions file. A node accepts requests of 64 MiB, in which each quote of
// the file is escaped.
const definitionsBytesMax = 48 << 20

// stdioPath is the file argument that selects standard input or output.
const stdioPath = "-"

// formatOption is rabbitmqctl's choice between JSON and Erlang's binary format, which Warren lacks.
func formatOption() Option {
	return Option{Name: "format", OneOf: "json", Value: "json", Help: "File format; only JSON is supported"}
}

func importBanner(l *Line) string {
	if len(l.Args) == 0 || l.Args[0] == stdioPath {
		return "Importing definitions in JSON from standard input ..."
	}
	return fmt.Sprintf("Importing definitions in JSON from a file at \"%s\" ...", l.Args[0])
}

// exportDefinitionsFile writes the cluster's definitions to a file. It contains password hashes, so only its owner can
// read it.
func exportDefinitionsFile(ctx context.Context, l *Line) error {
	if l.Explicit["vhost"] { // scripts rely on the complete export
		l.warn("--vhost has no effect, as in rabbitmqctl. The export has all vhosts and users. "+
			"To export one vhost, use GET /api/definitions/%s of the HTTP API.", url.PathEscape(l.vhost()))
	}
	path := l.Args[0]
	l.Args = nil
	reply, err := l.send(ctx)
	if err != nil {
		return err
	}
	if path == stdioPath {
		l.Print.Message(reply.Message)
		return nil
	}
	if err := os.WriteFile(path, []byte(reply.Message+"\n"), 0o600); err != nil {
		return client.Fail(api.ExitData, "write %s: %v", path, err)
	}
	return nil
}

func importDefinitionsFile(ctx context.Context, l *Line) error {
	input := l.In
	if len(l.Args) > 0 && l.Args[0] != stdioPath {
		f, err := os.Open(l.Args[0])
		if err != nil {
			return client.Fail(api.ExitData, "File %s does not exist or cannot be read: %v", l.Args[0], err)
		}
		defer f.Close()
		input = f
	}
	b, err := io.ReadAll(io.LimitReader(input, definitionsBytesMax+1))
	if err != nil {
		return client.Fail(api.ExitData, "read definitions: %v", err)
	}
	if backup.IsBackup(b) {
		return client.Fail(api.ExitData, "this file is a backup, not a definitions file. Use '%s restore' to restore it", l.Program)
	}
	if len(b) > definitionsBytesMax {
		return client.Fail(api.ExitData, "the definitions file is larger than the limit of %d bytes", definitionsBytesMax)
	}
	text, err := textfile.Decode(b)
	if err != nil {
		return client.Fail(api.ExitData, "Failed to parse the definitions: %v", err)
	}

	if vhost := definitions.ExportedVHost(text); vhost != "" && !l.Explicit["vhost"] {
		l.Options["vhost"] = vhost
	}

	l.Args = []string{text}
	reply, err := l.send(ctx)
	switch {
	case err != nil:
		return err
	case l.Switch("dry-run"):
		l.Print.Message(reply.Message)
	case reply.Message != "":
		l.Print.Summaryf("%s", reply.Message)
	}
	return nil
}

// hashPassword prints a password hash in the format of definitions files. It contacts no node.
func hashPassword(_ context.Context, l *Line) error {
	var p definitions.Passwords
	if name := l.option("hashing-algorithm"); name != "" {
		var err error
		if p.Algorithm, err = definitions.ParseAlgorithm(name); err != nil {
			return client.Fail(api.ExitUsage, "--hashing-algorithm: %v", err)
		}
	}
	l.Print.Message(p.Hash(l.Args[0]).Hash)
	return nil
}

func (t *task) exportDefinitions(ctx context.Context) (api.Reply, error) {
	d := definitions.Export(t.view.Unfiltered())
	st, err := t.status.Status(ctx, 0)
	if err != nil {
		return api.Reply{}, err
	}
	d.RabbitMQ, d.Product, d.Version, d.Format, d.ClusterName = mq.RabbitMQVersion, "Warren", st.Version, "cluster", st.Cluster
	b, err := json.Marshal(d)
	return api.Reply{Message: string(b)}, err
}

func (t changeTask) importDefinitions(ctx context.Context) (api.Reply, error) {
	options := definitions.Options{VHost: t.VHost, SkipLinks: t.Options["no-links"] != ""}
	if t.Options["update"] != "" {
		options.UpdateQueue = t.changes().ForImport()
	}

	p, err := definitions.ReadWith([]byte(t.arg(0)), t.metadata, options)
	if err != nil {
		return api.Reply{}, err
	}
	if options.SkipLinks {
		p.Skipped = append(p.Skipped, p.SkippedLinks...)
	}
	return t.applyPlan(ctx, p)
}

// applyPlan applies a plan, or with --dry-run lists its changes.
func (t changeTask) applyPlan(ctx context.Context, p *definitions.Plan) (_ api.Reply, err error) {
	var out []string
	for _, skipped := range p.Skipped {
		out = append(out, "Skipped: "+skipped)
	}
	for _, unchanged := range p.Unchanged {
		out = append(out, "Unchanged: "+unchanged)
	}

	// An import that changes queues reports what that removes, which can only be counted beforehand.
	isDryRun := t.Options["dry-run"] != ""
	var byPolicies []PolicyChange
	var updates []api.QueueChange
	if isDryRun || len(p.Updates()) > 0 {
		byPolicies, updates, err = t.changes().PreviewImport(ctx, p)
		if err != nil {
			return api.Reply{}, err
		}
	}
	if isDryRun {
		out = slices.Concat(out, p.Changes(), describeDamage(byPolicies), describeUpdates(updates), []string{"Nothing was changed."})
		return api.Reply{Message: strings.Join(out, "\n")}, nil
	}

	if err := t.changes().CheckImport(ctx, p); err != nil {
		return api.Reply{}, err
	}
	if err := p.Apply(ctx, t.operator.Name); err != nil {
		return api.Reply{}, t.explainStoppedImport(err, p, updates)
	}
	for _, link := range p.NewLinks() {
		out = append(out, "Activated: "+link)
	}
	out = append(out, t.describeAppliedUpdates(p, updates)...)
	return api.Reply{Message: strings.Join(out, "\n"), Trash: t.removal.OfImport(t.metadata.View(), p)}, nil
}

// describeDamage returns the lines of a plan that warn of the effects of its policies.
func describeDamage(changes []PolicyChange) (lines []string) {
	for _, c := range changes {
		if removals := c.Removals.describe(); removals != "" {
			lines = append(lines, fmt.Sprintf("Remove: messages of queue '%s' in vhost '%s': %s", c.Name, c.VHost, removals))
		}
	}

	for _, sentence := range describeSideEffects(changes) {
		lines = append(lines, "Warning: "+sentence)
	}
	if total := SumRemovals(changes).describe(); total != "" {
		lines = append(lines, "Warning: messages that these policies would remove: "+total)
	}
	return lines
}
