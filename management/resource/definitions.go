package resource

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"strings"

	"warren/internal/typed"
	"warren/management/budget"
	"warren/management/command"
	"warren/management/definitions"
	"warren/management/role"
	"warren/mq"
)

func definitionRoutes() []route {
	return []route{
		{"GET /api/definitions", administrator, exportDefinitions},
		{"POST /api/definitions", administrator, importDefinitions},
		{"GET /api/all-configuration", administrator, exportDefinitions}, // the old name
		{"POST /api/all-configuration", administrator, importDefinitions},
		{"GET /api/definitions/{vhost}", administrator, exportVHost},
		{"POST /api/definitions/{vhost}", administrator, importDefinitions},
	}
}

func exportDefinitions(q *request) (any, error) {
	st, err := q.node.Status.Status(q.ctx, 0)
	if err != nil {
		return nil, err
	}
	d := definitions.Export(q.view.Unfiltered())
	d.RabbitMQ, d.Product, d.Version, d.Format, d.ClusterName = mq.RabbitMQVersion, "Warren", st.Version, "cluster", st.Cluster
	d.Rabbit, d.Explanation = d.RabbitMQ, "Definitions of cluster '"+st.Cluster+"'"
	return q.definitionsResponse(d)
}

// exportVHost exports one vhost without the vhost fields, so that the file can be imported into another.
func exportVHost(q *request) (any, error) {
	if q.view.VHost(q.PathValue("vhost")) == nil {
		return nil, badRequest("vhost_not_found")
	}
	d := definitions.ExportVHost(q.view.Unfiltered(), q.PathValue("vhost"))
	d["rabbit_version"] = mq.RabbitMQVersion
	d["rabbitmq_version"], d["product_name"], d["product_version"] = mq.RabbitMQVersion, "Warren", mq.RabbitMQVersion
	return q.definitionsResponse(d)
}

// errNotModified means that the client's cached copy is current.
var errNotModified = &httpError{http.StatusNotModified, "", ""}

// definitionsResponse returns a definitions file with an ETag, as a download if requested.
func (q *request) definitionsResponse(d any) (any, error) {
	b, err := json.Marshal(d)
	if err != nil {
		return nil, err
	}
	sum := sha256.Sum256(b)
	tag := `"` + hex.EncodeToString(sum[:16]) + `"`
	q.respHeader.Set("ETag", tag)
	if name := q.URL.Query().Get("download"); name != "" {
		q.respHeader.Set("Content-Disposition", `attachment; filename="`+strings.Map(sanitizeFilenameRune, name)+`"`)
	}
	if q.Header.Get("If-None-Match") == tag {
		return nil, errNotModified
	}
	return json.RawMessage(b), nil
}

// sanitizeFilenameRune replaces characters that could end the file name in a header.
func sanitizeFilenameRune(r rune) rune {
	if r < ' ' || r == '"' || r == '\\' || r > '~' {
		return '_'
	}
	return r
}

func importDefinitions(q *request) (any, error) {
	// Other imports ignore unknown parameters, as in RabbitMQ. This one would remove messages from the queues.
	query := q.URL.Query()
	for name := range query {
		asksForDryRun := strings.HasPrefix(strings.ToLower(name), "dry") && (q.boolParam(name) || q.checkBoolParams(name) != nil)
		if asksForDryRun && q.boolParam("update") {
			return nil, badRequest("an import has no dry_run: use POST /api/warren/definitions/preview?update=true")
		}
	}

	plan, err := q.readPlan(q.PathValue("vhost"), query.Get("links"))
	if err != nil {
		return nil, err
	}

	if query.Has("plan") && query.Get("plan") != q.describePlan(plan).ID {
		return nil, &command.OutdatedPreview{Reason: "the plan of this import has changed since its preview"}
	}
	if err := q.queueChanges().CheckImport(q.ctx, plan); err != nil {
		return nil, err
	}

	if len(plan.Updates()) > 0 {
		q.extendTimeout(command.MoveTimeout)
	}
	err = plan.Apply(q.ctx, q.operator.Name)
	q.nameTrash(q.removal.OfImport(q.node.Metadata.View(), plan)) // an import can fail after its policies
	if err == nil && q.boolParam("update") && len(plan.Unchanged) > 0 {
		return object{"unchanged": plan.Unchanged}, nil
	}
	return nil, err
}

// importPlan has the lines that import_definitions --dry-run prints.
type importPlan struct {
	ID          string   `json:"id"` // a hash of the other fields, and of what the import would overwrite
	Create      []string `json:"create"`
	Update      []string `json:"update"`
	Skip        []string `json:"skip"`
	EndsLogin   bool     `json:"ends_login"`   // the operator's password would change, or the tags would not allow the API
	NeedsUpdate bool     `json:"needs_update"` // a queue is skipped that the parameter update would change
}

func (q *request) describePlan(plan *definitions.Plan) importPlan {
	d := importPlan{Create: []string{}, Update: []string{}, Skip: cloneNonNil(plan.Skipped)}
	for _, line := range plan.Unchanged {
		line, isQueue := strings.CutSuffix(line, " "+definitions.UpdateAdvice) // a client has its own way to ask for that
		d.Skip, d.NeedsUpdate = append(d.Skip, line), d.NeedsUpdate || isQueue
	}

	for _, line := range plan.Changes() {
		if rest, isNew := strings.CutPrefix(line, "Create: "); isNew {
			d.Create = append(d.Create, rest)
		} else {
			d.Update = append(d.Update, strings.TrimPrefix(line, "Update: "))
		}
	}

	if u, oldHash := plan.UserAfter(q.operator.Name); u != nil && q.operator.Rights == nil {
		before := q.view.User(u.Name)
		losesPassword := before != nil && u.PasswordHash != before.PasswordHash && oldHash != before.PasswordHash
		d.EndsLogin = losesPassword || !role.HasManagementAccess(&mq.User{Tags: u.Tags})
	}

	sum := sha256.Sum256(fmt.Appendf(nil, "%#v %q", d, plan.Versions()))
	d.ID = hex.EncodeToString(sum[:16])
	return d
}

// readPlan plans the import of a definitions file from the body, or from a multipart form. If vhost is set, all
// entries go there.
func (q *request) readPlan(vhost, links string) (*definitions.Plan, error) {
	text, err := q.readUpload()
	if err != nil {
		return nil, err
	}

	withLinks, err := typed.Bool(cmp.Or(links, "true"))
	if err != nil || !withLinks && vhost != "" {
		return nil, badRequest("links must be true or false, and only POST /api/definitions accepts false")
	}
	options := definitions.Options{VHost: vhost, IntoVHost: vhost != "", SkipLinks: !withLinks}

	if err := q.checkBoolParams("update"); err != nil && q.URL.Query().Get("update") != "" {
		return nil, err
	}
	if q.boolParam("update") {
		options.UpdateQueue = q.queueChanges().ForImport()
	}
	return definitions.ReadWith(text, q.node.Metadata, options)
}

func (q *request) readUpload() ([]byte, error) {
	if !strings.HasPrefix(q.Header.Get("Content-Type"), "multipart/form-data") {
		return q.readWithinBudget(q.Body, budget.File)
	}
	form, err := q.MultipartReader()
	if err != nil {
		return nil, badRequest("%v", err)
	}
	for {
		part, err := form.NextPart()
		if err != nil {
			return nil, badRequest("the form has no field named 'file'")
		}
		if part.FormName() == "file" {
			if q.node.Restrictions().JSONExtension && !strings.HasSuffix(strings.ToLower(part.FileName()), ".json") {
				return nil, badRequest("the name of the file must end in .json (management.definitions.require_json_extension)")
			}
			return q.readWithinBudget(part, budget.File)
		}
	}
}
