package tidy

import (
	"go/ast"
	"go/types"
	"strings"
	"testing"
)

func TestLeaderFeaturesAreOrdered(t *testing.T) {
	fset, files, err := loadTyped(moduleRoot, "./"+shardDir)
	if err != nil {
		t.Fatal(err)
	}
	report(t, FeatureOrder(fset, files))
}

// twoFeatures is a package in which high uses low. Tests replace its comments in capitals.
const twoFeatures = `package shard
type featureBase struct{ l *leader }
type leader struct {
	all  []interface{ forget() }
	low  *low
	high *high
}
type leaderQueue struct {
	shared int
	ofLow  int // low
	ofHigh int // high; a remark
	// QUEUE
}
type low struct {
	featureBase
	// FIELD
}
type high struct {
	featureBase
	count int
}
type box[T any] struct{ l *leader }

func (b box[T]) open()               { b.l.dispatch() }
func (l *leader) dispatch()          { l.high.forget() }
func (l *leader) reenter(f func())   { f(); l.dispatch() }
func (l *leader) ifLeading(f func()) { l.reenter(f) }
func (q *leaderQueue) read() int     { return q.ofHigh }
func (h *high) forget()              { h.l.low.work(nil, h) }
func (x *low) work(q *leaderQueue, h *high) {
	// BODY
}
`

func TestFeatureOrderFindsPlantedCycles(t *testing.T) {
	for _, tt := range []struct{ place, code, want string }{
		{"// BODY", "q.ofLow = q.shared", ""},
		{"// BODY", "go x.l.ifLeading(func() {})", ""},
		{"// BODY", "_ = func() { x.l.reenter(func() {}) }", ""},
		{"// BODY", "x.l.high.forget()", "low uses the higher feature high"},
		{"// BODY", "h.count++", "low.work -> count"},
		{"// BODY", "_ = h.forget", "low.work -> high.forget"},
		{"// BODY", "q.ofHigh++", "low.work -> ofHigh"},
		{"// BODY", "q.read()", "leaderQueue.read -> ofHigh"},
		{"// BODY", "x.l.dispatch()", "leader.dispatch -> high"},
		{"// BODY", "box[int]{x.l}.open()", "box.open -> leader.dispatch"},
		{"// BODY", "x.l.all[0].forget()", "low.work -> high.forget"},
		{"// BODY", "go x.l.ifLeading(func() { h.forget() })", "low.work -> high.forget"},
		{"// BODY", "x.l.reenter(func() {})", "leader.reenter -> leader.dispatch"},
		{"// FIELD", "onChange func()", "the callback onChange"},
		{"// QUEUE", "extra int // nobody", "the comment of extra"},
		{"featureBase", "renamed", "has no leader with features"},
	} {
		t.Run(tt.code, func(t *testing.T) {
			tree := parseFiles(t, "a.go", strings.ReplaceAll(twoFeatures, tt.place, tt.code))
			file := tree.Files[0].AST
			info := &types.Info{Defs: map[*ast.Ident]types.Object{}, Uses: map[*ast.Ident]types.Object{}}
			if _, err := new(types.Config).Check("shard", tree.Fset, []*ast.File{file}, info); err != nil {
				t.Fatal(err)
			}
			got := FeatureOrder(tree.Fset, []TypedFile{{file, info}})
			if tt.want == "" {
				wantViolations(t, got)
			} else {
				wantViolations(t, got, tt.want)
			}
		})
	}
}
