package tidy

import (
	"fmt"
	"go/ast"
	"go/token"
	"go/types"
	"regexp"
	"slices"
)

// The names in broker/shard on which FeatureOrder relies.
const (
	shardDir    = "broker/shard"
	leaderType  = "leader"
	queueType   = "leaderQueue"
	featureMark = "featureBase"
	// A re-entry begins a new event, so it may reach every feature. lockingReentry would deadlock within an event.
	// lockedReentry would not, so it counts as a re-entry only in a function literal.
	lockingReentry = "leader.ifLeading"
	lockedReentry  = "leader.reenter"
)

var firstWord = regexp.MustCompile(`^\w+`)

// featureGraph describes what the functions of a package use.
type featureGraph struct {
	fset       *token.FileSet
	features   []string                // the names of their types, lowest first
	owners     map[types.Object]string // the feature to which a field or method belongs
	functions  []*types.Func
	uses       map[types.Object][]use // by function
	violations []Violation
}

// use is a mention of a field or function.
type use struct {
	object types.Object
	pos    token.Pos
}

// FeatureOrder reports each feature of a leader that uses a higher one. The order is that of the leader's fields.
//
// A feature owns its methods, its fields, and the fields of leaderQueue whose comments begin with its name. It uses
// what its methods mention, also in function literals, and what they reach through functions that have no owner. A
// call of an interface's method reaches all implementations in the package. Calls of function values cannot be
// followed, so none of these structs may have a callback as a field.
func FeatureOrder(fset *token.FileSet, files []TypedFile) []Violation {
	g := newFeatureGraph(fset, files)
	if len(g.features) == 0 {
		return []Violation{{shardDir, "has no " + leaderType + " with features"}}
	}
	for rank, feature := range g.features {
		g.eachDependency(feature, func(other, path string, pos token.Pos) {
			if slices.Index(g.features, other) > rank {
				g.report(pos, "%s uses the higher feature %s (%s): move the decision up, or the fact down", feature, other, path)
			}
		})
	}
	return g.violations
}

func newFeatureGraph(fset *token.FileSet, files []TypedFile) *featureGraph {
	g := &featureGraph{fset: fset, owners: map[types.Object]string{}, uses: map[types.Object][]use{}}
	eachField(files, leaderType, func(field types.Object, _ string) {
		g.addField(field, g.addFeature(field.Type()))
	})
	needsOwner := false // the shared fields come first
	eachField(files, queueType, func(field types.Object, comment string) {
		owner := firstWord.FindString(comment)
		switch {
		case slices.Contains(g.features, owner):
			needsOwner = true
			g.addField(field, owner)
		case needsOwner:
			g.report(field.Pos(), "the comment of %s must begin with the type of its feature", field.Name())
		default:
			g.addField(field, "")
		}
	})
	for _, f := range files {
		for _, d := range f.AST.Decls {
			if decl, ok := d.(*ast.FuncDecl); ok {
				g.addFunction(f.Info, decl)
			}
		}
	}
	return g
}

// eachField visits the named fields of a struct type, with their trailing comments.
func eachField(files []TypedFile, typeName string, visit func(field types.Object, comment string)) {
	for _, f := range files {
		for n := range ast.Preorder(f.AST) {
			spec, ok := n.(*ast.TypeSpec)
			if !ok || spec.Name.Name != typeName {
				continue
			}
			for _, field := range spec.Type.(*ast.StructType).Fields.List {
				for _, name := range field.Names {
					visit(f.Info.Defs[name], field.Comment.Text())
				}
			}
		}
	}
}

// addFeature adds t and returns its name if it is a feature. Otherwise it returns "".
func (g *featureGraph) addFeature(t types.Type) string {
	named := namedType(t)
	if named == nil {
		return ""
	}
	mark, _, _ := types.LookupFieldOrMethod(named, true, named.Obj().Pkg(), featureMark)
	if mark == nil {
		return ""
	}
	name := named.Obj().Name()
	g.features = append(g.features, name)
	for method := range named.Methods() {
		g.owners[method] = name
	}
	for field := range named.Underlying().(*types.Struct).Fields() {
		g.addField(field, name)
	}
	return name
}

func (g *featureGraph) addField(field types.Object, owner string) {
	g.owners[field] = owner
	_, isFunc := field.Type().Underlying().(*types.Signature)
	if isFunc && field.Type().String() != "context.CancelFunc" {
		g.report(field.Pos(), "the callback %s could hide a cycle: return a value instead", field.Name())
	}
}

func (g *featureGraph) addFunction(info *types.Info, decl *ast.FuncDecl) {
	fn := info.Defs[decl.Name].(*types.Func)
	g.functions = append(g.functions, fn)
	literalEnd := token.NoPos
	for n := range ast.Preorder(decl) {
		switch n := n.(type) {
		case *ast.FuncLit:
			literalEnd = max(literalEnd, n.End())
		case *ast.Ident:
			object := info.Uses[n]
			if object == nil {
				continue
			}
			name := memberName(object)
			isReentry := name == lockingReentry || name == lockedReentry && n.Pos() < literalEnd
			if !isReentry {
				g.uses[fn] = append(g.uses[fn], use{object, n.Pos()})
			}
		}
	}
}

// eachDependency calls visit once for each other feature that a feature uses, with one path that leads to it.
func (g *featureGraph) eachDependency(feature string, visit func(other, path string, pos token.Pos)) {
	seen, found := map[types.Object]bool{}, map[string]bool{feature: true}
	var follow func(fn types.Object, path string)
	follow = func(fn types.Object, path string) {
		for _, u := range g.uses[fn] {
			for _, target := range g.targets(u.object) {
				switch owner := g.owners[target]; {
				case owner == "" && !seen[target]:
					seen[target] = true
					follow(target, path+" -> "+memberName(target))
				case owner != "" && !found[owner]:
					found[owner] = true
					visit(owner, path+" -> "+memberName(target), u.pos)
				}
			}
		}
	}
	for _, fn := range g.functions {
		if g.owners[fn] == feature {
			follow(fn, memberName(fn))
		}
	}
}

// targets returns the implementations of an interface's method, and the declaration of any other object.
func (g *featureGraph) targets(object types.Object) (all []types.Object) {
	fn, ok := object.(*types.Func)
	if !ok {
		return []types.Object{object}
	}
	receiver := fn.Signature().Recv()
	if receiver == nil || !types.IsInterface(receiver.Type()) {
		return []types.Object{fn.Origin()}
	}
	wanted := receiver.Type().Underlying().(*types.Interface)
	for _, method := range g.functions {
		r := method.Signature().Recv()
		if r != nil && method.Name() == fn.Name() && types.Implements(types.NewPointer(namedType(r.Type())), wanted) {
			all = append(all, method)
		}
	}
	return all
}

func (g *featureGraph) report(pos token.Pos, text string, args ...any) {
	p := g.fset.Position(pos)
	g.violations = append(g.violations, Violation{fmt.Sprintf("%s:%d", p.Filename, p.Line), fmt.Sprintf(text, args...)})
}

// namedType returns T for T and *T, or nil if that type has no name.
func namedType(t types.Type) *types.Named {
	if pointer, ok := t.(*types.Pointer); ok {
		t = pointer.Elem()
	}
	named, _ := types.Unalias(t).(*types.Named)
	return named
}

// memberName returns the name of an object, preceded by the receiver's type if it is a method.
func memberName(object types.Object) string {
	fn, ok := object.(*types.Func)
	if !ok || fn.Signature().Recv() == nil {
		return object.Name()
	}
	if named := namedType(fn.Signature().Recv().Type()); named != nil {
		return named.Obj().Name() + "." + fn.Name()
	}
	return fn.Name()
}
