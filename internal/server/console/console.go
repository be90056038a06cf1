// Package console has the pages for people: what deviates, where, since when, and who decides about it.
//
// The pages are plain HTML, CSS and JavaScript modules, which every server carries. They use the
// public API over HTTP, so a reader sees and may do what the API allows.
package console

import (
	"embed"
	"io/fs"
	"net/http"
	"strings"
)

//go:embed assets
var assets embed.FS

// policy lets the page load and reach nothing but its own server, and lets no text become markup.
const policy = "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src 'self' data:; " +
	"base-uri 'none'; form-action 'none'; frame-ancestors 'none'; require-trusted-types-for 'script'; trusted-types 'none'"

// Handler answers the requests for the pages.
type Handler struct{ files http.Handler }

// NewHandler returns a Handler.
func NewHandler() *Handler {
	root, err := fs.Sub(assets, "assets")
	if err != nil {
		panic(err) // the name is a constant
	}
	return &Handler{files: http.FileServerFS(root)}
}

// Owns reports whether a path belongs to the pages. All others belong to the API.
func (*Handler) Owns(path string) bool {
	return path == "/" || isAsset(path)
}

func isAsset(path string) bool {
	name, ok := strings.CutPrefix(path, "/")
	if !ok || !fs.ValidPath("assets/"+name) {
		return false
	}
	info, err := fs.Stat(assets, "assets/"+name)
	return err == nil && !info.IsDir()
}

// ServeHTTP implements http.Handler. The paths are those that Owns knows.
func (h *Handler) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	header := w.Header()
	header.Set("Content-Security-Policy", policy)
	header.Set("X-Content-Type-Options", "nosniff")
	header.Set("Referrer-Policy", "no-referrer")
	header.Set("Cross-Origin-Opener-Policy", "same-origin")
	if r.Method != http.MethodGet && r.Method != http.MethodHead {
		header.Set("Allow", "GET, HEAD")
		http.Error(w, "this is a page: use GET", http.StatusMethodNotAllowed)
		return
	}
	// A new release has other pages under the same names.
	header.Set("Cache-Control", "no-cache")
	header.Set("ETag", version)
	h.files.ServeHTTP(w, r)
}
