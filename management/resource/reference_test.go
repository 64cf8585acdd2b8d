package resource

import (
	"fmt"
	"maps"
	"path"
	"regexp"
	"slices"
	"strings"
	"testing"
	"text/template"

	"warren/internal/doctest"
	"warren/management/openapi/openapitest"
)

func TestReferenceIsCurrent(t *testing.T) {
	r := referenceRenderer{openapitest.Load(t)}
	page, err := template.New("http-api.tmpl").Funcs(template.FuncMap{
		"sharedResponses": r.sharedResponses, "routeIndex": r.routeIndex, "warrensRoutes": r.warrenRoutes, "schemas": r.schemas,
		"listParameters": r.listParameters, "rabbitMQsRoutes": rabbitMQRoutes,
	}).ParseFiles("testdata/http-api.tmpl")
	if err != nil {
		t.Fatal(err)
	}
	var b strings.Builder
	b.WriteString(doctest.Header("management/openapi/openapi.json or management/resource/testdata/http-api.tmpl"))
	if err := page.Execute(&b, nil); err != nil {
		t.Fatal(err)
	}
	doctest.Generated(t, "docs/reference/http-api.md", b.String())
}

// referenceRenderer renders the generated parts of the page.
type referenceRenderer struct{ *openapitest.Document }

func tableRow(cells ...string) string { return "| " + strings.Join(cells, " | ") + " |\n" }

func tableHead(names ...string) string {
	return tableRow(names...) + strings.Repeat("|---", len(names)) + "|\n"
}

// headingLink links to a heading by the anchor that GitHub gives it.
func headingLink(text string) string {
	anchor := regexp.MustCompile(`[^\w -]`).ReplaceAllString(strings.ToLower(text), "")
	return fmt.Sprintf("[%s](#%s)", text, strings.ReplaceAll(anchor, " ", "-"))
}

func (r referenceRenderer) sharedResponses() string {
	byStatus := map[string]string{}
	for _, o := range r.Operations() {
		for _, response := range o.Responses {
			if response.Value.Ref != "" {
				byStatus[response.Key] = response.Value.Description
			}
		}
	}
	out := tableHead("Status", "Meaning")
	for _, status := range slices.Sorted(maps.Keys(byStatus)) {
		out += tableRow(status, byStatus[status])
	}
	return out
}

func (r referenceRenderer) routeIndex() string {
	out := tableHead("Route", "Purpose")
	for _, o := range r.Operations() {
		out += tableRow(headingLink("`"+o.Pattern()+"`"), o.Summary)
	}
	return out
}

func (r referenceRenderer) warrenRoutes() (out string) {
	for _, tag := range r.Tags {
		out += fmt.Sprintf("\n### %s\n\n%s\n", tag.Name, tag.Description)
		for _, o := range r.Operations() {
			if slices.Contains(o.Tags, tag.Name) {
				out += r.renderOperation(o)
			}
		}
	}
	return out
}

func (r referenceRenderer) renderOperation(o *openapitest.Operation) string {
	intro := o.Summary + ". " + o.Description
	for _, s := range o.Servers {
		intro = strings.TrimSpace(intro) + " " + s.Description
	}
	out := fmt.Sprintf("\n#### `%s`\n\n%s\n\n", o.Pattern(), strings.TrimSpace(intro))
	if o.RequiredTag == "no login" {
		out += "- Required tag: none\n"
	} else {
		out += "- Required tag: " + strings.ReplaceAll(o.RequiredTag, ", ", " or ") + "\n"
	}
	if o.RequestBody != nil {
		out += "- Request body: " + typeName(o.RequestBody.Content.JSON()) + "\n"
	}
	ownParameters := slices.DeleteFunc(slices.Clone(o.Parameters), isListParameter)
	if len(ownParameters) < len(o.Parameters) {
		out += "- Accepts the " + headingLink("list parameters") + "\n"
	}
	var sharedStatuses []string
	for _, response := range o.Responses {
		switch body := response.Value.Content.JSON(); {
		case response.Value.Ref != "":
			sharedStatuses = append(sharedStatuses, response.Key)
		case body != nil && response.Value.Content["text/plain"].Schema == nil:
			out += fmt.Sprintf("- Status %s (%s): %s\n", response.Key, typeName(body), response.Value.Description)
		default:
			out += fmt.Sprintf("- Status %s: %s\n", response.Key, response.Value.Description)
		}
	}
	if sharedStatuses != nil {
		out += "- " + headingLink("Errors") + ": " + strings.Join(sharedStatuses, ", ") + "\n"
	}
	if len(ownParameters) > 0 {
		out += "\n" + parameterTable(ownParameters)
	}
	return out
}

func isListParameter(p openapitest.Parameter) bool { return p.Ref != "" && p.In == "query" }

func (r referenceRenderer) listParameters() string {
	parameters := slices.Clone(r.Operation("GET /api/warren/changes").Parameters)
	return parameterTable(slices.DeleteFunc(parameters, func(p openapitest.Parameter) bool { return !isListParameter(p) }))
}

func parameterTable(parameters []openapitest.Parameter) string {
	out := tableHead("Parameter", "In", "Type", "Description")
	for _, p := range parameters {
		out += tableRow("`"+p.Name+"`", p.In, typeName(p.Schema), describeWithConstraints(p.Description, p.Schema, p.Required && p.In != "path"))
	}
	return out
}

func (r referenceRenderer) schemas() (out string) {
	requests := map[string]bool{}
	for _, o := range r.Operations() {
		if o.RequestBody != nil {
			requests[path.Base(o.RequestBody.Content.JSON().Ref)] = true
		}
	}
	for _, s := range r.Components.Schemas {
		out += fmt.Sprintf("\n### %s\n\n%s\n\n%s", s.Key, s.Value.Description, tableHead("Field", "Type", "Description"))
		for _, field := range s.Value.Properties {
			required := requests[s.Key] && slices.Contains(s.Value.Required, field.Key)
			out += tableRow("`"+field.Key+"`", typeName(field.Value), describeWithConstraints(field.Value.Description, field.Value, required))
		}
		if s.Value.Examples != nil {
			out += "\n"
		}
		for _, example := range s.Value.Examples {
			out += "    " + string(example) + "\n"
		}
	}
	return out
}

func typeName(s *openapitest.Schema) string {
	names := slices.Clone(s.Type)
	for _, choice := range s.OneOf {
		names = append(names, typeName(choice))
	}
	switch {
	case s.Ref != "":
		return headingLink(path.Base(s.Ref))
	case names == nil:
		return "any"
	case s.Items != nil:
		names[0] += " of " + typeName(s.Items)
	}
	return strings.Join(names, " or ")
}

// describeWithConstraints appends the constraints of a schema to a description.
func describeWithConstraints(text string, s *openapitest.Schema, required bool) string {
	if required {
		text += " Required."
	}
	if s.Enum != nil {
		text += " Values: `" + strings.Join(s.Enum, "`, `") + "`."
	}
	if s.Minimum != nil && s.Maximum != nil {
		text += fmt.Sprintf(" Range: %d to %d.", *s.Minimum, *s.Maximum)
	}
	if s.Default != nil {
		text += " Default: `" + strings.Trim(string(s.Default), `"`) + "`."
	}
	return text
}

// rabbitMQRoutes renders one row for each first segment below /api/.
func rabbitMQRoutes() string {
	methods := map[string][]string{}
	for _, rt := range routes() {
		if method, route, _ := strings.Cut(rt.pattern, " /api/"); !isWarrenRoute(rt.pattern) {
			methods[route] = append(methods[route], method)
		}
	}
	entriesBySegment := map[string][]string{}
	for _, route := range slices.Sorted(maps.Keys(methods)) {
		first, rest, hasSubpath := strings.Cut(route, "/")
		entry := strings.Join(methods[route], ", ")
		if hasSubpath {
			entry += " `/" + rest + "`"
		}
		entriesBySegment[first] = append(entriesBySegment[first], entry)
	}
	out := tableHead("Path", "Methods and subpaths")
	for _, first := range slices.Sorted(maps.Keys(entriesBySegment)) {
		out += tableRow("`/api/"+first+"`", strings.Join(entriesBySegment[first], "<br>"))
	}
	return out
}
