package page

import (
	"compress/gzip"
	"io"
	"io/fs"
	"net/http"
	"net/http/httptest"
	"os"
	"path"
	"regexp"
	"strconv"
	"strings"
	"testing"
)

// compressedBytesMax limits the total transfer size of the web UI.
const compressedBytesMax = 288 << 10

func get(p *Handler, name string, header ...string) *http.Response {
	r := httptest.NewRequest("GET", name, nil)
	for i := 0; i < len(header); i += 2 {
		r.Header.Set(header[i], header[i+1])
	}
	w := httptest.NewRecorder()
	p.ServeHTTP(w, r)
	return w.Result()
}

func readAll(t *testing.T, r io.Reader) string {
	t.Helper()
	b, err := io.ReadAll(r)
	if err != nil {
		t.Fatal(err)
	}
	return string(b)
}

func TestCompressionAndTotalSize(t *testing.T) {
	p, sum := NewHandler(), 0
	for name := range p.bundle().files {
		compressed := get(p, Prefix+p.bundle().version+"/"+name, "Accept-Encoding", "gzip, br")
		plain := get(p, Prefix+p.bundle().version+"/"+name)
		content := readAll(t, compressed.Body)
		sum += len(content)
		if compressed.Header.Get("Content-Encoding") == "gzip" {
			z, err := gzip.NewReader(strings.NewReader(content))
			if err != nil {
				t.Fatal(err)
			}
			content = readAll(t, z)
		}
		if got := readAll(t, plain.Body); got != content || got == "" || plain.Header.Get("Content-Encoding") != "" {
			t.Errorf("%s: compressed and plain content differ", name)
		}
	}
	t.Logf("%d files, %d bytes compressed", len(p.bundle().files), sum)
	if sum > compressedBytesMax {
		t.Errorf("the page has %d bytes, the limit is %d", sum, compressedBytesMax)
	}
}

func TestCacheHeaders(t *testing.T) {
	p := NewHandler()
	first := get(p, "/")
	if got := first.Header.Get("Cache-Control"); got != "no-cache" {
		t.Errorf("index: Cache-Control = %q, want no-cache", got)
	}
	if second := get(p, "/", "If-None-Match", first.Header.Get("ETag")); second.StatusCode != 304 || readAll(t, second.Body) != "" {
		t.Errorf("the same page again: %d, want 304 without a body", second.StatusCode)
	}
	if got := get(p, Prefix+p.bundle().version+"/app.js").Header.Get("Cache-Control"); !strings.Contains(got, "immutable") {
		t.Errorf("file of this build: Cache-Control = %q, want immutable", got)
	}
	if got := get(p, Prefix+"ofanotherbuild/app.js"); got.StatusCode != 200 || got.Header.Get("Cache-Control") != "no-cache" {
		t.Errorf("a file of another build: %d %q, want 200 no-cache", got.StatusCode, got.Header.Get("Cache-Control"))
	}
	if got := get(p, Prefix+p.bundle().version+"/../page.go").StatusCode; got != 404 {
		t.Errorf("missing file: %d, want 404", got)
	}
}

var referencePattern = regexp.MustCompile(`(?:href|src)="([^"]*)"`)

func TestNoExternalResources(t *testing.T) {
	p := NewHandler()
	r := get(p, "/")
	for _, want := range []string{"default-src 'none'", "script-src 'self' 'sha256-", "style-src 'self';", "frame-ancestors 'none'", "require-trusted-types-for 'script'"} {
		if got := r.Header.Get("Content-Security-Policy"); !strings.Contains(got, want) {
			t.Errorf("the policy %q lacks %s", got, want)
		}
	}
	if got := r.Header.Get("X-Content-Type-Options"); got != "nosniff" {
		t.Errorf("X-Content-Type-Options = %q, want nosniff", got)
	}
	for _, m := range referencePattern.FindAllStringSubmatch(readAll(t, r.Body), -1) {
		if got := get(p, "/"+m[1]); got.StatusCode != 200 || !strings.Contains(got.Header.Get("Cache-Control"), "immutable") {
			t.Errorf("referenced file %s: status = %d, want 200 with immutable caching", m[1], got.StatusCode)
		}
	}
	for name, f := range p.bundle().files {
		for _, m := range regexp.MustCompile(`(?:from|import) '([^']*)'`).FindAllStringSubmatch(string(f.plain), -1) {
			if p.bundle().files[path.Join(path.Dir(name), m[1])] == nil {
				t.Errorf("%s imports %s, which does not exist", name, m[1])
			}
		}
		if path.Ext(name) != ".svg" && regexp.MustCompile(`https?://[a-z]`).Match(f.plain) && !strings.Contains(string(f.plain), "http://www.w3.org/") {
			t.Errorf("%s has the address of another host", name)
		}
	}
}

var (
	translateCall   = regexp.MustCompile(`\bt\(\s*'((?:[^'\\]|\\.)*)'`)
	placeholder     = regexp.MustCompile(`\{(\w+)[|}]`)
	translationLine = regexp.MustCompile(`(?m)^\t'((?:[^'\\]|\\.)*)': '((?:[^'\\]|\\.)*)',$`)
)

// loadTranslations returns the Chinese texts by their English keys.
func loadTranslations(t *testing.T, bundleFiles map[string]*file) map[string]string {
	chinese, definedIn := map[string]string{}, map[string]string{}
	for name, f := range bundleFiles {
		subject, ok := strings.CutPrefix(name, "chinese/")
		if !ok {
			continue
		}
		if !strings.Contains(string(bundleFiles["texts.js"].plain), "'"+strings.TrimSuffix(subject, ".js")+"',") {
			t.Errorf("%s is not among the subjects in texts.js", name)
		}
		for _, m := range translationLine.FindAllStringSubmatch(string(f.plain), -1) {
			if other := definedIn[m[1]]; other != "" {
				t.Errorf("%q is in both %s and %s: keep one", m[1], other, name)
			}
			chinese[m[1]], definedIn[m[1]] = m[2], name
		}
	}
	return chinese
}

func TestChineseTranslationsComplete(t *testing.T) {
	bundleFiles := NewHandler().bundle().files
	chinese := loadTranslations(t, bundleFiles)
	var sources strings.Builder
	templates, err := os.ReadFile("../diagnosis/texts.go") // the server sends them with its findings
	if err != nil {
		t.Fatal(err)
	}
	sources.Write(templates)
	for _, m := range regexp.MustCompile(`"(.*)"`).FindAllStringSubmatch(string(templates), -1) {
		if chinese[m[1]] == "" {
			t.Errorf("the diagnosis: %q has no translation in chinese/", m[1])
		}
	}
	templates, err = os.ReadFile("../timeline/texts.go")
	if err != nil {
		t.Fatal(err)
	}
	sources.Write(templates)
	for _, m := range regexp.MustCompile(`(?m)[:=] +"(.*)",?$`).FindAllStringSubmatch(string(templates), -1) {
		if chinese[m[1]] == "" {
			t.Errorf("the timeline: %q has no translation in chinese/", m[1])
		}
	}
	for name, f := range bundleFiles {
		if path.Dir(name) != "chinese" {
			sources.Write(f.plain)
		}
		for _, m := range translateCall.FindAllStringSubmatch(string(f.plain), -1) {
			if chinese[m[1]] == "" {
				t.Errorf("%s: %q has no translation in chinese/", name, m[1])
			}
		}
	}
	for english, translation := range chinese {
		if !strings.Contains(sources.String(), "'"+english+"'") && !strings.Contains(sources.String(), strconv.Quote(strings.ReplaceAll(english, `\'`, "'"))) {
			t.Errorf("no file uses %q: remove it from chinese/", english)
		}
		for _, m := range placeholder.FindAllStringSubmatch(translation, -1) {
			if !strings.Contains(english, "{"+m[1]) {
				t.Errorf("%q has {%s}, which the English text lacks", translation, m[1])
			}
		}
	}
}

func TestStyleSheetConcatenation(t *testing.T) {
	sheets, err := fs.Glob(files, "files/styles/*.css")
	if err != nil || len(sheets) == 0 {
		t.Fatalf("the subjects: %v, %v", sheets, err)
	}
	var want strings.Builder
	for _, name := range append([]string{"files/style.css"}, sheets...) {
		rules, err := files.ReadFile(name)
		if err != nil {
			t.Fatal(err)
		}
		want.Write(rules)
	}
	p := NewHandler()
	if got := readAll(t, get(p, Prefix+p.bundle().version+"/style.css").Body); got != want.String() {
		t.Errorf("style.css has %d bytes, want the %d of its parts in order", len(got), want.Len())
	}
}
