package ui

import (
	"cmp"
	"fmt"
	"html"
	"net/http"

	"github.com/pgctl/pgctl/internal/manual"
)

const helpPath = Path + "help/"

// helpHead takes the title and Path.
const helpHead = `<!doctype html>
<html lang="en">
<meta charset="utf-8">
<meta name="viewport" content="width=device-width, initial-scale=1">
<title>%[1]s · pgctl</title>
<link rel="icon" href="%[2]slogo.svg">
<link rel="stylesheet" href="%[2]scss/base.css">
<link rel="stylesheet" href="%[2]scss/help.css">
<script type="module" src="%[2]sjs/lib/theme.js"></script>
<header class="top-bar">
  <a class="logo" href="%[2]s"><img src="%[2]slogo.svg" alt="">pgctl</a>
  <nav aria-label="Main">
    <a href="%[2]s">Clusters</a> <a href="%[2]shelp/">Runbooks</a> <a href="%[2]shelp/README">Guides</a>
  </nav>
</header>
<div class="help">
<main>
`

// serveHelp renders a topic of the manual beside the list of runbooks. It is a document of its own, because the
// console may parse no HTML. Like the console's files, it needs neither credentials nor a quorum.
func serveHelp(w http.ResponseWriter, r *http.Request) {
	setSecurityHeaders(w.Header())
	topic, ok := manual.Find(cmp.Or(r.PathValue("topic"), manual.Runbooks()[0].Name))
	if !ok {
		http.Error(w, "This version of pgctl has no such page. See "+helpPath, http.StatusNotFound)
		return
	}

	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	fmt.Fprintf(w, helpHead, html.EscapeString(topic.Title), Path)
	_ = topic.WriteHTML(w, helpPath) // fails only if the browser has disconnected

	fmt.Fprintln(w, `</main><nav aria-label="Runbooks"><strong>Runbooks</strong>`)
	for _, runbook := range manual.Runbooks() {
		fmt.Fprintf(w, "<a href=\"%s\">%s</a>\n", helpPath+runbook.Name, html.EscapeString(runbook.Title))
	}
	fmt.Fprintln(w, "</nav></div>")
}
