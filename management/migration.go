package management

import (
	"context"
	"encoding/json/jsontext"
	jsonv2 "encoding/json/v2"
	"io"
	"net/http"
	"path"
	"strings"
	"time"

	"warren/management/api"
	"warren/management/definitions"
	"warren/management/resource"
	"warren/mq"
)

// migrationTimeout limits a request, which may import all of RabbitMQ's definitions.
const migrationTimeout = 5 * time.Minute

// Migration moves queues between RabbitMQ and this cluster. A refusal is an api.Error.
type Migration interface {
	Plan(context.Context, api.MigrationSource) (api.MigrationPlan, error)
	// Start begins a migration, and imports RabbitMQ's definitions into target.
	Start(ctx context.Context, source api.MigrationSource, target definitions.Cluster) (api.MigrationResult, error)
	Status(context.Context) (api.MigrationStatus, error)
	Switch(context.Context, api.MigrationSelection) (api.MigrationResult, error)
	Back(context.Context, api.MigrationSelection) (api.MigrationResult, error)
	Finish(context.Context, api.MigrationFinish) (api.MigrationResult, error)
	Abandon(context.Context) (api.MigrationResult, error)
}

// migrationAction serves one route of the migration.
type migrationAction func(context.Context, *http.Request) (any, error)

// registerMigration adds the routes of warren migrate. Unlike those of package resource, they accept the control secret.
func (s *Server) registerMigration(mux router) {
	m := s.source.Migration
	mux.HandleFunc("GET "+api.MigrationPath, s.requireMigrationAccess(withoutBody(m, Migration.Status)))
	for name, action := range map[string]migrationAction{
		"plan": withBody(m, Migration.Plan), "start": withBody(m, s.startMigration),
		"switch": withBody(m, Migration.Switch), "back": withBody(m, Migration.Back),
		"finish": withOptionalBody(withBody(m, Migration.Finish)), "abandon": withoutBody(m, Migration.Abandon),
	} {
		mux.HandleFunc("POST "+api.MigrationPath+"/"+name, s.requireMigrationAccess(action))
	}
}

func (s *Server) startMigration(m Migration, ctx context.Context, source api.MigrationSource) (api.MigrationResult, error) {
	// A migration keeps importing definitions, including users and operator policies, after this request has
	// ended. The restrictions on a user's request could not be enforced then, so the request is rejected.
	if ctx.Value(userRequestKey{}) != nil && s.source.API.Restrictions().NoOperatorPolicyChanges {
		return api.MigrationResult{}, api.Refused(api.ExitUnavailable,
			"management.restrictions.operator_policy_changes.disabled is set: run warren migrate start on a node, without --user")
	}
	return m.Start(ctx, source, s.source.Metadata)
}

func withoutBody[Result any](m Migration, do func(Migration, context.Context) (Result, error)) migrationAction {
	return func(ctx context.Context, _ *http.Request) (any, error) { return do(m, ctx) }
}

func withBody[Body, Result any](m Migration, do func(Migration, context.Context, Body) (Result, error)) migrationAction {
	return func(ctx context.Context, r *http.Request) (any, error) {
		var body Body
		d := jsontext.NewDecoder(r.Body, resource.BodyOptions)
		if jsonv2.UnmarshalDecode(d, &body, resource.BodyOptions) != nil { // the error could quote a password
			return nil, api.Refused(api.ExitUsage, "the body must be a JSON object with the fields that /api/warren/openapi.json lists")
		}
		return do(m, ctx, body)
	}
}

// withOptionalBody treats an empty body as an empty object.
func withOptionalBody(action migrationAction) migrationAction {
	return func(ctx context.Context, r *http.Request) (any, error) {
		r.Body = io.NopCloser(io.MultiReader(r.Body, strings.NewReader("{}"))) // only the first value is decoded
		return action(ctx, r)
	}
}

// requireMigrationAccess admits administrators, once the node's metadata is current.
func (s *Server) requireMigrationAccess(action migrationAction) http.HandlerFunc {
	return s.requireControlAccess(func(w http.ResponseWriter, r *http.Request, o *operator) {
		author := mq.Author{User: o.Name, Address: r.RemoteAddr, Via: "http"}
		event := mq.Event{Action: "request", By: author, Object: r.Method + " " + r.URL.Path, Result: mq.EventDone}
		if !o.Has("administrator") {
			event.Result, event.Reason = mq.EventRefused, "Not administrator user"
			s.source.API.Note(event)
			writeUnauthorized(w, r, event.Reason)
			return
		}
		if _, err := s.currentMetadata(r, currentMetadataTimeout); err != nil {
			writeUnavailable(w, "nothing was changed: ", err)
			return
		}
		if e := s.source.Metadata.View().PassiveError(); e != nil { // even the status connects to RabbitMQ
			writeUnavailable(w, "", e)
			return
		}
		control := http.NewResponseController(w) // if the deadlines cannot be extended, the server's defaults apply
		_ = control.SetReadDeadline(time.Now().Add(migrationTimeout))
		_ = control.SetWriteDeadline(time.Now().Add(migrationTimeout + writeTimeout))
		r.Body = http.MaxBytesReader(w, r.Body, smallRequestBytesMax)
		ctx, cancel := context.WithTimeout(mq.By(r.Context(), author), migrationTimeout)
		defer cancel()
		result, err := action(ctx, r)
		if err != nil {
			code, apiErr := toAPIError(err)
			errorName := map[int]string{http.StatusBadRequest: "bad_request", http.StatusServiceUnavailable: "service_unavailable"}[code]
			writeError(w, code, errorName, apiErr.Reason)
			return
		}
		if r.Method == http.MethodPost && path.Base(r.URL.Path) != "plan" {
			s.log.Info("HTTP API request completed", "method", r.Method, "path", r.URL.Path, "operator", o.Name)
			s.source.API.Note(event)
		}
		writeJSON(w, http.StatusOK, result)
	})
}
