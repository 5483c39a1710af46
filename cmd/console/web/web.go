// Package web serves the console's files as they are in site: ES modules, without a build.
//
// app.js is the frame, with one module for each page below pages. All that a page shows
// follows from its URL and from the API. Nothing is ever put into the document as markup,
// and the browser is told to refuse that, and any other origin: records are strangers' text.
package web

import (
	"bytes"
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"io/fs"
	"net/http"
	"strings"
	"time"
)

//go:embed site
var site embed.FS

// Register adds a pattern for each file, and for the page itself at "/".
func Register(mux *http.ServeMux) error {
	return fs.WalkDir(site, "site", func(name string, d fs.DirEntry, err error) error {
		if err != nil || d.IsDir() {
			return err
		}
		content, err := site.ReadFile(name)
		path := strings.TrimPrefix(name, "site")
		headers := map[string]string{"Cache-Control": "no-cache", "Etag": `"` + digest(content) + `"`}
		if path == "/index.html" {
			path, headers["Content-Security-Policy"] = "/{$}", policy(content)
		}
		mux.HandleFunc("GET "+path, func(w http.ResponseWriter, r *http.Request) {
			for key, value := range headers {
				w.Header().Set(key, value)
			}
			http.ServeContent(w, r, name, time.Time{}, bytes.NewReader(content))
		})
		return err
	})
}

// policy allows the page's own files, and its import map, which cannot be a file.
func policy(page []byte) string {
	_, imports, _ := bytes.Cut(page, []byte(`<script type="importmap">`))
	imports, _, _ = bytes.Cut(imports, []byte("</script>"))
	return "default-src 'self'; script-src 'self' 'sha256-" + digest(imports) + "'; require-trusted-types-for 'script'; " +
		"object-src 'none'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
}

func digest(content []byte) string {
	sum := sha256.Sum256(content)
	return base64.StdEncoding.EncodeToString(sum[:])
}
