package statuspage

import (
	"crypto/sha256"
	"embed"
	"encoding/base64"
	"strconv"
	"strings"
)

var (
	//go:embed page.html
	html string
	//go:embed page.css
	style string
	//go:embed *.js
	scripts embed.FS
)

// assemble returns the page as one document, and the policy that lets only its own
// style and script run.
func assemble(release bool) (page, policy string) {
	script := `"use strict";` + "\n"
	for _, name := range []string{"dom", "text", "verdict", "locks", "jobs", "history", "stream", "page"} {
		text, _ := scripts.ReadFile(name + ".js") // it is embedded
		script += string(text)
	}
	page = strings.NewReplacer("{{style}}", style, "{{script}}", script, "{{release}}", strconv.FormatBool(release)).Replace(html)
	policy = "default-src 'none'; connect-src 'self'; img-src data:; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; " +
		"style-src " + hashOf(style) + "; script-src " + hashOf(script)
	return page, policy
}

func hashOf(text string) string {
	// Browsers hash the text after they have changed CRLF, as in a Windows checkout, to LF.
	sum := sha256.Sum256([]byte(strings.ReplaceAll(text, "\r\n", "\n")))
	return "'sha256-" + base64.StdEncoding.EncodeToString(sum[:]) + "'"
}
