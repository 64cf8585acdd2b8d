package page

import (
	"bytes"
	"compress/gzip"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"encoding/hex"
	"fmt"
	"io"
	"io/fs"
	"mime"
	"net/http"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
)

//go:embed files
var files embed.FS

// contentSecurityPolicy lets the web UI load only its own files and connect only to its own node. Trusted
// types keep user-chosen names from being parsed as markup. The one inline script, whose hash replaces %s,
// adds the slash that relative links need when a proxy serves the web UI at /prefix.
const contentSecurityPolicy = "default-src 'none'; script-src 'self' 'sha256-%s'; style-src 'self'; img-src 'self'; connect-src 'self'; " +
	"manifest-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

// Prefix is the path of the web UI's files. The next path element is their version.
const Prefix = "/page/"

// file is a file prepared for serving.
type file struct {
	contentType, etag string
	plain, gzipped    []byte
}

// bundle is the web UI of one build of Warren.
type bundle struct {
	version        string // hash of all files
	securityPolicy string
	files          map[string]*file
}

// Handler serves the web UI.
type Handler struct {
	bundle func() *bundle // compresses the files on first use
}

// NewHandler returns a Handler.
func NewHandler() *Handler { return &Handler{sync.OnceValue(loadBundle)} }

func loadBundle() *bundle {
	p := &bundle{files: map[string]*file{}}
	texts, sum := map[string][]byte{}, sha256.New()
	err := fs.WalkDir(files, "files", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		text, err := files.ReadFile(name)
		sum.Write([]byte(name))
		sum.Write(text)
		if name = strings.TrimPrefix(name, "files/"); path.Dir(name) == "styles" {
			// Concatenate the style sheets, so that they take one request and no view is shown before its
			// rules are loaded. The walk is in lexical order, so style.css has already been read.
			texts["style.css"] = append(texts["style.css"], text...)
		} else {
			texts[name] = text
		}
		return err
	})
	if err != nil {
		panic(err) // the files are embedded
	}
	p.version = hex.EncodeToString(sum.Sum(nil)[:6])
	z := gzip.NewWriter(io.Discard)
	for name, text := range texts {
		if name == "index.html" { // its links lead to the files of the same build
			text = bytes.Replace(text, []byte("{preloads}\n"), preloadLinks(texts), 1)
			text = bytes.ReplaceAll(text, []byte("{version}"), []byte(p.version))
			_, script, _ := bytes.Cut(text, []byte("<script>"))
			script, _, _ = bytes.Cut(script, []byte("</script>"))
			hash := sha256.Sum256(script)
			p.securityPolicy = fmt.Sprintf(contentSecurityPolicy, base64.StdEncoding.EncodeToString(hash[:]))
		}
		p.files[name] = newFile(z, name, text)
	}
	return p
}

// importPattern finds the static imports of a module.
var importPattern = regexp.MustCompile(`(?m)^(?:import|export|\})[^'(=\n]*'(\.[^']*\.js)';`)

// preloadLinks returns a link for each module that the overview needs. A browser then requests
// them together, and not in one round trip per level of imports.
func preloadLinks(texts map[string][]byte) []byte {
	var links []byte
	modules := []string{"app.js", "views/overview.js"}
	for i := 0; i < len(modules); i++ {
		for _, m := range importPattern.FindAllSubmatch(texts[modules[i]], -1) {
			if name := path.Join(path.Dir(modules[i]), string(m[1])); !slices.Contains(modules, name) {
				modules = append(modules, name)
			}
		}
	}
	for _, name := range modules[1:] { // app.js has a script element
		links = fmt.Appendf(links, `<link rel="modulepreload" fetchpriority="low" href="page/{version}/%s">`+"\n", name)
	}
	return links
}

func newFile(z *gzip.Writer, name string, text []byte) *file {
	tag := sha256.Sum256(text)
	f := &file{contentType: mime.TypeByExtension(path.Ext(name)), etag: `"` + hex.EncodeToString(tag[:8]) + `"`, plain: text}
	if kind := contentTypes[path.Ext(name)]; kind != "" { // the system's MIME table may differ
		f.contentType = kind
	}
	var b bytes.Buffer
	z.Reset(&b)
	_, err := z.Write(text)
	if err == nil {
		err = z.Close()
	}
	if err == nil && b.Len() < len(text) {
		f.gzipped = b.Bytes()
	}
	return f
}

var contentTypes = map[string]string{
	".html": "text/html; charset=utf-8", ".js": "text/javascript; charset=utf-8", ".css": "text/css; charset=utf-8", ".svg": "image/svg+xml",
}

// ServeHTTP serves index.html for /, and the other files below Prefix. Files of this build can be cached
// forever, because another build uses another URL. During a rolling upgrade a node may get a request for
// another build's file; it then serves its own.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	p := h.bundle()
	name, cacheControl := "index.html", "no-cache"
	if subpath, ok := strings.CutPrefix(r.URL.Path, Prefix); ok {
		version, rest, _ := strings.Cut(subpath, "/")
		if name = rest; version == p.version {
			cacheControl = "public, max-age=31536000, immutable"
		}
	}
	f := p.files[name]
	if f == nil {
		http.NotFound(w, r)
		return
	}
	header := w.Header()
	header.Add("Content-Security-Policy", p.securityPolicy) // in addition to a configured policy: browsers enforce both
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	header.Set("Cache-Control", cacheControl)
	header.Set("Vary", "Accept, Accept-Encoding")
	header.Set("Content-Type", f.contentType)
	header.Set("ETag", f.etag)
	if strings.Contains(r.Header.Get("If-None-Match"), f.etag) {
		w.WriteHeader(http.StatusNotModified)
		return
	}
	text := f.plain
	if f.gzipped != nil && strings.Contains(r.Header.Get("Accept-Encoding"), "gzip") {
		header.Set("Content-Encoding", "gzip")
		text = f.gzipped
	}
	w.Write(text) // fails only if the client disconnected
}
