// Package ui serves the web console: from every daemon, and on a workstation for pgctl ui.
//
// The console is the files in static, which are embedded as they are. It uses only the public REST API, and
// authenticates with an Authorization header instead of a cookie, so that no other site can act in its name.
// docs/CONTRIBUTING.md describes how to add a page.
package ui

import (
	"embed"
	"io/fs"
	"net/http"
	"strings"
)

// Path is the URL prefix of the console.
const Path = "/ui/"

// contentSecurityPolicy allows only the console's own files and the API. With trusted types required and no policy to
// create them, the browser also refuses to parse any string as HTML.
const contentSecurityPolicy = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; " +
	"connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
	"require-trusted-types-for 'script'; trusted-types 'none'"

//go:embed static
var embedded embed.FS

// fileHandler serves the console's files, which contain no data and need no credentials.
func fileHandler() http.Handler {
	static, _ := fs.Sub(embedded, "static") // fails only for an invalid name
	files := http.StripPrefix(strings.TrimSuffix(Path, "/"), http.FileServerFS(static))
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		setSecurityHeaders(w.Header())
		w.Header().Set("Cache-Control", "no-cache") // an upgrade must not mix old and new modules
		files.ServeHTTP(w, r)
	})
}

// pages returns the console, with a redirect from the root.
func pages() map[string]http.Handler {
	return map[string]http.Handler{
		"GET " + Path:                    fileHandler(),
		"GET " + helpPath + "{topic...}": http.HandlerFunc(serveHelp),
		"GET /{$}":                       http.RedirectHandler(Path, http.StatusFound),
	}
}

func setSecurityHeaders(h http.Header) {
	h.Set("Content-Security-Policy", contentSecurityPolicy)
	h.Set("X-Content-Type-Options", "nosniff")
	h.Set("Referrer-Policy", "no-referrer")
	h.Set("Cross-Origin-Opener-Policy", "same-origin")
	h.Set("Cross-Origin-Resource-Policy", "same-origin")
}
