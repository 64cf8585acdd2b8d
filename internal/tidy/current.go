package tidy

import (
	"go/ast"
	"go/token"
	"slices"
	"strconv"
)

// This file enforces that no irreversible action is based on stale metadata. The meta.Current type lets the
// compiler check most of that rule. This file checks the two remaining cases: the construction of a
// meta.Current, and calls of "primitives", which are irreversible methods in packages that do not import that
// type.

const metaPackage = module + "/fsm/meta"

// certifiers are the packages, besides tests, that may construct a meta.Current. currentFile defines the
// type.
var certifiers = []string{"broker/metadata", "management/managementtest"}

const currentFile = "fsm/meta/current.go"

// primitives lists the irreversible methods that take no meta.Current, and the packages in which those names
// are checked.
var primitives = []struct{ names, dirs []string }{
	{ // changes to group membership, replicas and nodes
		[]string{"AddVoter", "AddNonvoter", "DemoteVoter", "RemoveServer", "LeaveGroup", "EraseGroup", "OpenGroup", "MarkBootstrapped", "Forget", "removeReplica", "openOne", "tryOpenWith"},
		[]string{"node"},
	},
	{[]string{"Propose"}, []string{"node"}},
	{[]string{"decideBy", "describeEnd"}, []string{"broker/shard"}}, // decides whether a message is dropped or dead-lettered
	{[]string{"AllowPublish", "AllowTopic", "AllowUserID"}, []string{"broker", "node", "management"}},
}

// currentSources are the methods that return a meta.Current.
var currentSources = []string{"Current", "currentView", "Leased", "Held"}

// exemptFunctions are the functions that may use a primitive without a meta.Current, and why.
var exemptFunctions = map[string]string{
	"node/groups.removeReplica":  "is itself a primitive",
	"node/groups.openOne":        "is itself a primitive",
	"node/groups.tryOpenWith":    "is itself a primitive",
	"node/groups.Propose":        "is itself a primitive",
	"node/groups.tryOpen":        "opens a replica that is on disk, and bootstraps nothing",
	"node/groups.openMetadata":   "opens the log that the metadata come from",
	"node/groups.Reopen":         "finishes a removal that is recorded on disk",
	"node/groups.DropForgotten":  "a node that was removed never becomes a member again",
	"node/groups.EndIncarnation": "the operation names the incarnation, which is this node's",
	"node/links.commit":          "each operation names the epoch that it expects",
	"node/membership.Revive":     "an operator's command that reads no metadata",

	"broker/shard.decideBy":              "is itself a primitive",
	"broker/shard.describeEnd":           "is itself a primitive",
	"broker/shard.closeInMemory":         "has the last record of the queue",
	"broker/topology/permit.Exchange":    "a session loads the View under the lease, and a Grant has a meta.Current",
	"broker/topology/permit.Message":     "the same",
	"broker/topology/permit.Direct":      "the same",
	"broker/topology/permit.routingKeys": "the same",
	"broker/topology/permit.Write":       "a Grant has a meta.Current",
	"broker/topology/permit.ReadTopic":   "the same",
}

// Certificates reports code outside certifiers that constructs a meta.Current. The zero value may be returned
// together with an error or false.
func Certificates(t *Tree) (violations []Violation) {
	for _, f := range t.Files {
		if f.Test || f.Path == currentFile || within(f.Dir, certifiers...) {
			continue
		}
		returnedWithError := map[ast.Expr]bool{}
		ast.Inspect(f.AST, func(n ast.Node) bool {
			switch n := n.(type) {
			case *ast.ReturnStmt:
				for _, r := range n.Results[:max(0, len(n.Results)-1)] {
					returnedWithError[r] = true
				}
			case *ast.CompositeLit:
				if f.isMeta(n.Type, "Current") && (len(n.Elts) > 0 || !returnedWithError[n]) {
					violations = append(violations, t.violation(n.Pos(), "builds a meta.Current: get one from broker/metadata"))
				}
			case ast.Expr:
				if f.isMeta(n, "Certify") {
					violations = append(violations, t.violation(n.Pos(), "uses meta.Certify: only broker/metadata knows that a View is current"))
					return false
				}
			}
			return true
		})
	}
	return violations
}

// isMeta reports whether e refers to the given name of fsm/meta, under any import name.
func (f *File) isMeta(e ast.Expr, name string) bool {
	qualifier := ""
	if f.Dir == "fsm/meta" {
		qualifier = "."
	}
	for _, spec := range f.AST.Imports {
		if path, _ := strconv.Unquote(spec.Path.Value); path == metaPackage {
			if qualifier = "meta"; spec.Name != nil {
				qualifier = spec.Name.Name
			}
		}
	}
	switch e := e.(type) {
	case *ast.Ident:
		return qualifier == "." && e.Name == name
	case *ast.SelectorExpr:
		x, ok := e.X.(*ast.Ident)
		return ok && x.Name == qualifier && e.Sel.Name == name
	}
	return false
}

// Irreversibles reports functions that call a primitive with possibly stale metadata. Such a function must
// take and use a meta.Current, or obtain one before it calls the primitive. It must not take a View, or read
// one before it has the Current. A View that it reads afterwards is at least as new as the Current.
func Irreversibles(t *Tree) (violations []Violation) {
	for _, f := range t.Files {
		for _, d := range f.AST.Decls {
			fn, ok := d.(*ast.FuncDecl)
			if !ok || f.isTestCode() || fn.Body == nil || exemptFunctions[f.Dir+"."+fn.Name.Name] != "" {
				continue
			}
			primitive := firstUse(fn, func(name string) bool { return isPrimitive(f.Dir, name) })
			if primitive == nil {
				continue
			}
			if reason := f.staleReason(fn, primitive.Pos()); reason != "" {
				violations = append(violations, t.violation(primitive.Pos(), "%s is irreversible, and %s %s", primitive.Name, fn.Name.Name, reason))
			}
		}
	}
	return violations
}

func isPrimitive(dir, name string) bool {
	return slices.ContainsFunc(primitives, func(p struct{ names, dirs []string }) bool {
		return within(dir, p.dirs...) && slices.Contains(p.names, name)
	})
}

// staleReason returns why fn may use stale metadata at usePos, or "" if it cannot.
func (f *File) staleReason(fn *ast.FuncDecl, usePos token.Pos) string {
	takesCurrent := false
	for _, p := range fn.Type.Params.List {
		if pointer, ok := p.Type.(*ast.StarExpr); ok && f.isMeta(pointer.X, "View") {
			return "takes a View: take a meta.Current"
		}
		takesCurrent = takesCurrent || f.isMeta(p.Type, "Current") && slices.ContainsFunc(p.Names, func(n *ast.Ident) bool { return mentions(fn.Body, n.Name) })
	}
	if takesCurrent {
		return ""
	}
	source := firstCall(fn, currentSources...)
	if source == nil || source.Pos() > usePos {
		return "has no meta.Current"
	}
	if view := firstCall(fn, "View"); view != nil && view.Pos() < source.Pos() {
		return "reads a View before it has a meta.Current"
	}
	return ""
}

// firstUse returns the first method or field in fn whose name matches, or nil.
func firstUse(fn *ast.FuncDecl, matches func(name string) bool) (first *ast.Ident) {
	for n := range ast.Preorder(fn.Body) {
		if s, ok := n.(*ast.SelectorExpr); ok && matches(s.Sel.Name) && (first == nil || s.Sel.Pos() < first.Pos()) {
			first = s.Sel
		}
	}
	return first
}

// firstCall returns the first call in fn of a method with one of the names, or nil.
func firstCall(fn *ast.FuncDecl, names ...string) (first *ast.Ident) {
	for n := range ast.Preorder(fn.Body) {
		call, ok := n.(*ast.CallExpr)
		if !ok {
			continue
		}
		if s, ok := call.Fun.(*ast.SelectorExpr); ok && slices.Contains(names, s.Sel.Name) && (first == nil || s.Sel.Pos() < first.Pos()) {
			first = s.Sel
		}
	}
	return first
}

func mentions(body ast.Node, name string) bool {
	for n := range ast.Preorder(body) {
		if id, ok := n.(*ast.Ident); ok && id.Name == name && name != "_" {
			return true
		}
	}
	return false
}
